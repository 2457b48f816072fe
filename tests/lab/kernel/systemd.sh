#!/bin/bash
# Sets a guest up as kubeadm's installation guide and packages do, and starts systemd.
set -eu
export PATH=/usr/sbin:/usr/bin
etc=/opt/weir-lab/etc
[ ! -e /usr/bin/kubeadm ] || exec /usr/lib/systemd/systemd

cp "$etc"/host/* /etc/
cp "$etc"/*.network /etc/systemd/network/
cp "$etc/containerd.toml" /etc/containerd/config.toml
install -D -m 600 "$etc/ssh.pub" /root/.ssh/authorized_keys
echo 'MaxSessions 100' > /etc/ssh/sshd_config.d/lab.conf
echo nf_conntrack > /etc/modules-load.d/kubernetes.conf
printf '%s = 1\n' net.ipv4.ip_forward net.ipv6.conf.all.forwarding > /etc/sysctl.d/kubernetes.conf

# unit NAME COMMAND [SETTING]
unit() {
    cat > "/etc/systemd/system/$1.service" <<UNIT
[Unit]
Wants=network-online.target
After=network-online.target
[Service]
ExecStart=$2
${3:-}
Environment=GOGC=400 GODEBUG=asyncpreemptoff=1
Restart=always
RestartSec=10
StandardOutput=append:/opt/weir-lab/log/$1.log
[Install]
WantedBy=multi-user.target
UNIT
}
credentials='--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf'
unit kubelet "/opt/weir-lab/kube/kubelet $credentials --config=/var/lib/kubelet/config.yaml \$KUBELET_KUBEADM_ARGS" \
    EnvironmentFile=/var/lib/kubelet/kubeadm-flags.env
unit kube-proxy "/opt/weir-lab/kube/kube-proxy --config=$etc/kube-proxy.json"
unit clock "/bin/bash $etc/clock.sh"
# Readable from outside when the guest has lost its network.
unit journal '/usr/bin/journalctl --boot --follow --no-tail'
systemctl --root=/ enable kubelet kube-proxy clock journal systemd-networkd
systemctl --root=/ mask nginx iperf3 ipvsadm timers.target getty.target
install "$etc/kubeadm" /usr/bin
exec /usr/lib/systemd/systemd
