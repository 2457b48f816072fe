#!/bin/bash
# PID 1 of a guest node. It boots faster than systemd.sh.
export PATH=/opt/weir-lab/kube:/usr/sbin:/usr/bin GOGC=400 GODEBUG=asyncpreemptoff=1
etc=/opt/weir-lab/etc
mount -t cgroup2 none /sys/fs/cgroup
mount --make-rshared /
cp "$etc"/host/* /etc/
echo "$(< /etc/hostname)" > /proc/sys/kernel/hostname
# kube-proxy exits without nf_conntrack. Every other module is left to Weir and the kernel.
modprobe -a virtio_net nf_conntrack
ip -batch "$etc/network"
install -d -m 755 /run/sshd
/usr/sbin/sshd -o "AuthorizedKeysFile=$etc/ssh.pub" -o StrictModes=no -o PasswordAuthentication=no -o UsePAM=no -o MaxSessions=100

# Runs a service while its configuration file exists.
keep() {
    while :; do
        [ ! -e "$etc/$2" ] || "$1" "--config=$etc/$2" "${@:3}" >> "/opt/weir-lab/log/$1.log" 2>&1
        sleep 1
    done &
}
keep containerd containerd.toml --log-level=warn
keep kube-proxy kube-proxy.json
until [ -S /run/containerd/containerd.sock ]; do sleep 1; done
keep kubelet kubelet.json "--kubeconfig=$etc/kubelet.kubeconfig" "--node-ip=$(< "$etc/node-ip")" --housekeeping-interval=60s

exec bash "$etc/clock.sh"
