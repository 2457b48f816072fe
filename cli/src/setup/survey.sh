#!/bin/sh
# Describes a node for `weir install`, as lines of a key and a value. It runs in a privileged pod that shares the node's
# network and processes, and tries each feature in a network namespace of its own.
#
#   RUNTIME     the Node's containerRuntimeVersion
#   POD_UID     the pod's UID
#   NODE_IP     the node's address
#   ASK_API     not empty: try to connect to the Service kubernetes
exec >/dev/termination-log 2>/dev/null
root=/proc/1/root

try() {
    if unshare --net sh -ec "$2" >/dev/null; then echo "feature $1"; fi
}

# The kernel loads the module behind each of these by itself.
try openvswitch 'genl ctrl get name ovs_datapath'
try geneve 'ip link add probe type geneve external'
try vxlan 'ip link add probe type vxlan external dstport 4789'
try tun 'ip tuntap add probe mode tap'
try ipset 'ipset create probe hash:net'
try xt_set 'ipset create probe hash:net; iptables-nft -A INPUT -m set --match-set probe src ||
    iptables-legacy -A INPUT -m set --match-set probe src'

processes() {
    grep -lx "$1" /proc/[0-9]*/comm | sed 's/comm$//'
}

containerd_file() {
    for process in $(processes containerd); do
        # Docker may run a containerd of its own.
        tr '\0' ' ' <"$process/cmdline" | sed -nE 's/.* (--config|-c)[= ]([^ ]+).*/\2\n/p' | grep -v '/docker/\|^$'
    done
    for distribution in k3s rke2; do
        file=/var/lib/rancher/$distribution/agent/etc/containerd/config.toml
        if [ -e "$root/run/k3s/containerd" ] && [ -e "$root$file" ]; then echo "$file"; fi
    done
    echo /etc/containerd/config.toml
}

setting() {
    case $RUNTIME in
    containerd*) sed -nE "s/^[[:space:]]*$1[[:space:]]*=[[:space:][]*[\"'](\/[^\"']*).*/\1/p" "$root$(containerd_file | head -n 1)" ;;
    esac | head -n 1
}

bin=$(setting 'bin_dirs{0,1}')
conf=$(setting conf_dir)
echo "cniBin ${bin:-/opt/cni/bin}"
echo "cniConf ${conf:=/etc/cni/net.d}"
for file in "$root$conf"/*.conf "$root$conf"/*.conflist "$root$conf"/*.json; do
    if [ -f "$file" ] && ! grep -q '"type": *"loopback"' "$file"; then echo "cni-file $conf/${file##*/}"; fi
done

# For `weir migrate-cni`: the configuration that the runtime uses, and the present plugin's ranges and links.
first=$(grep -L '"type": *"loopback"' "$root$conf"/*.conf "$root$conf"/*.conflist "$root$conf"/*.json | LC_ALL=C sort | head -n 1)
grep -oE '"(name|type)" *: *"[^"]*"' "$first" | sed -E 's/"(.*)" *: *"(.*)"/cni-\1 \2/' | head -n 15
sed 's/=/ /' "$root/run/flannel/subnet.env"
ip -o -d link | sed -n 's/.* dstport \([0-9]*\) .*/tunnel-port \1/p' | sort -u
{
    sed -n 's/^FLANNEL_MTU=//p' "$root/run/flannel/subnet.env"
    ip route show dev cilium_host | sed -n 's/.* mtu \([0-9]*\).*/\1/p'
    cat /sys/class/net/cilium_host/mtu "$root/var/lib/calico/mtu"
} | awk 'NR == 1 { print "pod-mtu", $1 }'
ip -o address show to "$NODE_IP" | awk 'NR == 1 { print "node-link", $2 }'
for link in $(ip -o address show scope global | awk '{ print $2 }' | uniq | head -n 10); do
    echo "mtu-of-$link $(cat "/sys/class/net/$link/mtu")"
done

# The pod has a volume in memory, which the kubelet has mounted below its directory.
cut -d ' ' -f 5 /proc/1/mountinfo | sed -n "s|^\(.*\)/pods/$POD_UID/volumes/.*|kubelet \1|p" | head -n 1

[ -w "$root/etc" ] || echo "read-only /etc"
[ -z "$(processes ovs-vswitchd)" ] || echo "process ovs-vswitchd"

sed -n 's/^nameserver /nameserver /p; s/^search [^ ]* svc\.\([^ ]*\).*/domain \1/p' /etc/resolv.conf

if [ -n "${ASK_API:-}" ]; then
    # In a new cluster, kube-proxy may still be starting.
    attempts=0
    until nc -z -w 2 "$KUBERNETES_SERVICE_HOST" "$KUBERNETES_SERVICE_PORT"; do
        attempts=$((attempts + 1))
        if [ $attempts = 20 ]; then
            echo "unreachable kubernetes"
            break
        fi
        sleep 1
    done
fi

# These come last, since the message ends after 4,096 bytes.
ip -o address show scope global | awk '$2 != "kube-ipvs0" { print "network", $4 }' | head -n 30
for family in -4 -6; do
    ip "$family" route show table all type unicast | awk '$1 ~ "/" && $1 !~ "^fe80" { print "route", $1 }' | head -n 30
done
exit 0
