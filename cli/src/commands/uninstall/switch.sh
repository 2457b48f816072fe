# shellcheck shell=sh
# Removes what Open vSwitch leaves on a node after it has stopped. With the argument `purge`, also the databases.
set -eu

if ip link show dev ovs-system >/dev/null 2>&1; then
    ovs-dpctl del-dp system@ovs-system
fi
# Tunnel devices outlive the datapath, and would keep their UDP ports from the next network plugin.
for link in $(ip -br link | grep -oE '^(genev|vxlan)_sys_[0-9]+'); do
    ip link delete dev "$link"
done
# The userspace datapath's tap devices.
for link in br-int ovs-netdev; do
    if ip -d link show dev "$link" 2>/dev/null | grep -qw tun; then
        ip link delete dev "$link"
    fi
done

if [ "${1:-}" = purge ]; then
    find /etc/openvswitch /etc/ovn -mindepth 1 -delete
elif [ -s /etc/openvswitch/conf.db ]; then
    # The rest stays with system-id.conf, so that a reinstall finds the chassis that the southbound database knows.
    ovsdb-server /etc/openvswitch/conf.db --remote=punix:/run/openvswitch/db.sock -vconsole:warn \
        --run 'ovs-vsctl --db=unix:/run/openvswitch/db.sock --no-wait --timeout=30 --if-exists del-br br-int'
fi

# Sockets and saved flows.
find /run/openvswitch /run/ovn -mindepth 1 -delete
