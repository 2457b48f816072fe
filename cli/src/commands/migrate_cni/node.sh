#!/bin/sh
# What `weir migrate-cni` does on a node. It runs in a privileged pod that shares the node's network and processes.
# Each action is a function below, and can be repeated.
#
#   CONF_DIR    the runtime's directory of CNI configurations
#   CONF_NAME   the name of Weir's file in it
set -eu
root=/proc/1/root
export XTABLES_LOCKFILE=$root/run/xtables.lock
firewalls="iptables-nft ip6tables-nft iptables-legacy ip6tables-legacy"

fail() {
    echo "$1" >&2
    exit 1
}

# delete_chains FIREWALL PATTERN: deletes the chains that match, and the rules that match in the others.
delete_chains() {
    script=$("$1-save" 2>/dev/null | awk -v pattern="$2" '
        /^\*/ { table = $0; rules = chains = "" }
        /^:/ && substr($1, 2) ~ "^(" pattern ")" { rules = rules "-F " substr($1, 2) "\n"; chains = chains "-X " substr($1, 2) "\n" }
        /^-A/ && $2 !~ "^(" pattern ")" && $0 ~ "(-[jg] |--comment \"?)(" pattern ")" { sub(/^-A/, "-D"); rules = rules $0 "\n" }
        /^COMMIT/ && rules { print table "\n" rules chains "COMMIT" }')
    if [ -n "$script" ]; then
        printf '%s\n' "$script" | "$1-restore" --noflush --wait
        echo "rules in $1"
    fi
}

delete_files() {
    for file; do
        if [ -e "$file" ]; then
            rm -r "$file"
            echo "${file#"$root"}"
        fi
    done
}

expect_configuration() {
    [ -e "$root$CONF_DIR/$CONF_NAME" ] || fail "Weir's daemon has not installed $CONF_DIR/$CONF_NAME; see \`weir status\`"
}

# The daemon does this too, unless it is the reason for a rollback.
remove_configuration() {
    rm -f "$root$CONF_DIR/$CONF_NAME"
}

# Without its Flannel, k3s uses the standard directories. An empty one would make the node NotReady.
copy_to_standard_directories() {
    [ "$CONF_DIR" != /etc/cni/net.d ] || return 0
    mkdir -p $root/opt/cni/bin $root/etc/cni/net.d
    for plugin in kube-ovn loopback portmap; do
        if [ ! -s $root/opt/cni/bin/$plugin ]; then install /kube-ovn/$plugin $root/opt/cni/bin; fi
    done
    cp -p "$root$CONF_DIR/$CONF_NAME" $root/etc/cni/net.d
}

remove_from_standard_directories() {
    [ "$CONF_DIR" = /etc/cni/net.d ] || rm -f "$root/etc/cni/net.d/$CONF_NAME" $root/opt/cni/bin/kube-ovn
}

# release NETWORK [ADDRESS...]: frees the host ports and addresses of a CNI network, except those of these pods.
# containerd deletes a pod with the node's present configuration, so the plugin that created the pod is not called.
release() {
    network=$1
    shift
    kept=" $* "

    for firewall in $firewalls; do
        rules=$("$firewall-save" 2>/dev/null) || continue
        for chain in $(printf '%s\n' "$rules" | grep -F "dnat name: \\\"$network\\\"" | grep -o 'CNI-DN-[0-9a-f]*' | sort -u); do
            address=$(printf '%s\n' "$rules" | sed -n "s/^-A $chain .*--to-destination \(.*\):[0-9]*$/\1/p" | tr -d '[]' | head -n 1)
            case $kept in *" ${address:-none} "*) ;; *) delete_chains "$firewall" "$chain" ;; esac
        done
    done

    for file in "$root/var/lib/cni/networks/$network"/[0-9a-f]*; do
        case $kept in *" ${file##*/} "*) ;; *) rm -f "$file" ;; esac
    done
}

remove_cilium_programs() {
    # Deleting a pinned link detaches its program.
    delete_files $root/sys/fs/bpf/cilium "$root"/sys/fs/bpf/tc/globals/cilium_*
    for link in $(ip -br link | sed 's/[@ ].*//'); do
        for hook in ingress egress; do
            for priority in $(tc filter show dev "$link" $hook | sed -n 's/.* pref \([0-9]*\) .* cil_.*/\1/p' | uniq); do
                tc filter delete dev "$link" $hook pref "$priority"
                echo "the $hook program of $link"
            done
        done
    done

    for family in -4 -6; do
        for table in 2004 2005; do
            while ip $family rule delete table $table 2>/dev/null; do echo "a rule for routing table $table"; done
            ip $family route flush table $table 2>/dev/null || true
        done
    done
}

# clean PLUGIN: removes what the plugin has left, and prints a line for each thing.
clean() {
    plugin=$1
    case $plugin in
    # k3s's policy controller is kube-router's.
    flannel) process=flanneld links='flannel[.-].*|cni0' chains='FLANNEL-|flanneld |KUBE-(ROUTER|POD-FW|NWPLCY)' sets='(inet6:)?KUBE-(SRC|DST)-|(inet6:)?kube-router-' ;;
    cilium) process=cilium-agent links='cilium_.*|lxc_health' chains='(OLD_)?CILIUM_' sets=cilium_ ;;
    calico) process=calico-node links='vxlan(-v6)?\.calico|wireguard\.cali|wg-v6\.cali' chains='cali[-:]' sets=cali ;;
    esac
    if pgrep -x "$process" >/dev/null; then fail "$process is still running"; fi

    for link in $(ip -br link | sed 's/[@ ].*//' | grep -xE "$links"); do
        # A veth goes with its peer.
        if [ -e "/sys/class/net/$link" ]; then ip link delete "$link"; fi
        echo "link $link"
    done
    # The kernel's IPIP module owns this link, so only its address can go.
    if [ "$plugin" = calico ] && ip -o address show dev tunl0 2>/dev/null | grep -q inet; then
        ip address flush dev tunl0
        ip link set tunl0 down
        echo "the address of tunl0"
    fi
    for firewall in $firewalls; do delete_chains "$firewall" "$chains"; done
    nft list tables | grep -E " $plugin(-|$)" | while read -r table; do
        nft "delete $table"
        echo "nftables $table"
    done
    for name in $(ipset list -n | grep -E "^($sets)"); do
        ipset destroy "$name"
        echo "ipset $name"
    done
    if [ "$plugin" = cilium ]; then remove_cilium_programs; fi

    grep -lsE "\"type\" *: *\"$plugin" "$root$CONF_DIR"/* | while read -r file; do delete_files "$file"; done
    delete_files "$root/run/flannel" "$root/var/lib/cni/flannel"
}

# remove_routes SUBNET...: removes the routes to the nodes' former pod subnets.
remove_routes() {
    for subnet; do
        case $subnet in *:*) family=-6 ;; *) family=-4 ;; esac
        if ip $family route delete "$subnet" 2>/dev/null; then echo "the route to $subnet"; fi
    done
}

# list_routes RANGE...: prints the routes through a gateway into these ranges, and those that drop packets.
list_routes() {
    for range; do
        case $range in *:*) family=-6 ;; *) family=-4 ;; esac
        ip $family route show root "$range" | grep -E ' via |^blackhole' || true
    done
}

"$@"
