# The variant of Weir's image for DPDK nodes: Debian's ovs-vswitchd with DPDK, and the drivers of common NICs.
# `make image-dpdk` builds it.

ARG WEIR_IMAGE
FROM ${WEIR_IMAGE}
# Debian's packages of DPDK drivers have the ABI version in their names.
ARG DRIVERS="mempool-ring net-af-packet net-bnxt net-e1000 net-ena net-i40e net-iavf net-ice net-ixgbe net-mlx5 net-virtio net-vmxnet3"
RUN set -eu; \
    export DEBIAN_FRONTEND=noninteractive; \
    apt-get update --error-on=any; \
    set --; \
    for driver in $DRIVERS; do set -- "$@" "?name(^librte-$driver-?[0-9][0-9]\$)"; done; \
    apt-get install -y --no-install-recommends openvswitch-switch-dpdk "$@"; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /etc/openvswitch/* /var/lib/openvswitch/*; \
    update-alternatives --set ovs-vswitchd /usr/lib/openvswitch-switch-dpdk/ovs-vswitchd-dpdk; \
    ovs-vswitchd --version | grep DPDK
