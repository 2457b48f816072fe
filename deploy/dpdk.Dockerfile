# The variant of Weir's image for DPDK nodes: the pinned ovs-vswitchd with Debian's DPDK, and the drivers of common NICs.
# `make image-dpdk` builds it with the repository's root as the context.

ARG WEIR_IMAGE

# As in Dockerfile, a build context of this name provides the pinned files. Without one, the next stage downloads them.
FROM scratch AS ovn-files
COPY deploy/ovn/pinned.txt /

FROM ${WEIR_IMAGE} AS compiled
ARG WEIR_DEBIAN_MIRROR=
ARG WEIR_DEBIAN_SNAPSHOT=
COPY deploy/tools/ovn.sh /weir/deploy/tools/
COPY deploy/ovn/ /weir/deploy/ovn/
COPY --from=ovn-files / /in/
RUN set -eu; \
    folder=/in; \
    if [ -f /in/pinned.txt ]; then folder=$(bash /weir/deploy/tools/ovn.sh ""); fi; \
    bash /weir/deploy/ovn/dpdk-switch.sh "$folder" /out

FROM ${WEIR_IMAGE}
# Debian's packages of DPDK drivers have the ABI version in their names.
ARG DRIVERS="mempool-ring net-af-packet net-bnxt net-e1000 net-ena net-i40e net-iavf net-ice net-ixgbe net-mlx5 net-virtio net-vmxnet3"
COPY --from=compiled /out/ /tmp/switch/
RUN set -eu; \
    export DEBIAN_FRONTEND=noninteractive; \
    version=$(ovs-vswitchd --version | head -n 1); \
    apt-get update --error-on=any; \
    set --; \
    for driver in $DRIVERS; do set -- "$@" "?name(^librte-$driver-?[0-9][0-9]\$)"; done; \
    apt-get satisfy -y --no-install-recommends "$(cat /tmp/switch/libraries)"; \
    apt-get install -y --no-install-recommends "$@"; \
    install /tmp/switch/ovs-vswitchd /usr/lib/openvswitch-switch/; \
    rm -rf /tmp/switch /var/lib/apt/lists/* /var/cache/apt/archives/*.deb; \
    ovs-vswitchd --version | grep DPDK; \
    if ! ovs-vswitchd --version | grep -qxF "$version"; then \
        echo "the DPDK variant needs the pinned Open vSwitch, but the image has $version" >&2; \
        exit 1; \
    fi
