# One image for all of Weir's pods. `make image` builds it with the repository's root as the context.
# Every stage runs on the target platform.

ARG BASE_IMAGE=docker.io/library/debian:trixie-slim
# Its glibc must not be newer than the base image's.
ARG RUST_IMAGE=docker.io/library/rust:1.100-slim-trixie
ARG GO_IMAGE=docker.io/library/golang:1.27-trixie
# The stage that provides the programs: `compiled`, or `prebuilt` to take them from bin/ in the context.
ARG PROGRAMS=compiled

# A build context of this name provides OVN's files. Without one, the next stage downloads them.
FROM scratch AS ovn-files
COPY deploy/ovn/pinned.txt /

# It comes first, so that a missing file or a patch that does not apply stops the build early.
FROM ${BASE_IMAGE} AS ovn
# The setting of deploy/tools/ovn.sh. The default is the pinned OVN.
ARG OVN=
ARG OVN_SKIP_PATCHES=
# `stable` keeps Debian's Open vSwitch beside an OVN that comes without one. Labs do that if the pinned files cannot be had.
ARG OVS=pinned
# A new value repeats the download.
ARG OVN_UPDATED=
ARG WEIR_DEBIAN_MIRROR=
ARG WEIR_DEBIAN_SNAPSHOT=
COPY deploy/tools/ovn.sh /weir/deploy/tools/
COPY deploy/ovn/ /weir/deploy/ovn/
COPY --from=ovn-files / /in/
RUN set -eu; \
    mkdir /out; \
    folder=/in; \
    if [ -f /in/pinned.txt ]; then folder=$(bash /weir/deploy/tools/ovn.sh "$OVN"); fi; \
    if [ -n "$folder" ]; then bash /weir/deploy/ovn/packages.sh "$folder" /out; fi; \
    if [ "$OVS" = pinned ] && ! ls /out | grep -q '^openvswitch_'; then \
        pinned=$(bash /weir/deploy/tools/ovn.sh ""); \
        bash /weir/deploy/ovn/switch-package.sh "$pinned" /out; \
    fi

# Labs keep these between builds.
FROM scratch AS ovn-packages
COPY --from=ovn /out/ /

FROM ${GO_IMAGE} AS go
ARG CNI_PLUGINS_VERSION=v1.7.1
# Debian's GoBGP 3 has no BFD, and after a restart it asks only the first neighbor to keep its routes.
ARG GOBGP_VERSION=v4.12.0
# The plugins run on the node, with whatever libc that has, so they are static.
RUN set -eu; \
    export CGO_ENABLED=0 GOBIN=/out GOGC=400 GOCACHE=/tmp/go/build GOMODCACHE=/tmp/go/modules; \
    build() { go install -trimpath -gcflags=all=-dwarf=false -ldflags '-s -w' "$@"; }; \
    for plugin in meta/portmap main/loopback main/macvlan; do \
        build "github.com/containernetworking/plugins/plugins/$plugin@$CNI_PLUGINS_VERSION"; \
    done; \
    build "github.com/osrg/gobgp/v4/cmd/...@$GOBGP_VERSION"; \
    rm -rf /tmp/go

FROM ${RUST_IMAGE} AS compiled
ARG CARGO_PROFILE=dist
WORKDIR /src
COPY . .
# Cargo compares modification times, so `touch` keeps it from reusing what another checkout left in the cache.
RUN --mount=type=cache,id=weir-cargo,target=/cache,sharing=locked set -eu; \
    export CARGO_HOME=/cache/home CARGO_TARGET_DIR="/cache/$(uname -m)" CARGO_INCREMENTAL=0; \
    find . -type f -exec touch {} +; \
    RUSTC_WORKSPACE_WRAPPER=/src/deploy/tools/rustc-static.sh cargo build --locked --profile "$CARGO_PROFILE" --bins \
        -p controller -p daemon -p cli -p central -p monitor -p gateway -p speaker -p dns -p cni; \
    case $CARGO_PROFILE in dev | test) cd "$CARGO_TARGET_DIR/debug" ;; *) cd "$CARGO_TARGET_DIR/$CARGO_PROFILE" ;; esac; \
    mkdir /out; \
    cp kube-ovn-controller kube-ovn-daemon kube-ovn-speaker kube-ovn weir weir-central weir-monitor weir-gateway weir-dns /out
COPY --from=go /out/ /out/

FROM scratch AS prebuilt
COPY bin/ /out/

FROM ${PROGRAMS} AS programs

FROM ${BASE_IMAGE} AS debian-packages

# A new value invalidates the cached layer below, and so fetches Debian's latest security updates.
ARG UPDATED=
# Packages must not start daemons while they are installed: there may be no init,
# and the build may share the machine's network.
RUN set -eu; \
    export DEBIAN_FRONTEND=noninteractive; \
    printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d; \
    chmod 0755 /usr/sbin/policy-rc.d; \
    apt-get update --error-on=any; \
    apt-get upgrade -y; \
    apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
        openvswitch-switch ovn-central ovn-host ovn-ic ovn-ic-db frr frr-pythontools \
        openvswitch-ipsec strongswan-starter strongswan-charon openssl \
        iptables ipset nftables iproute2 kmod procps libjemalloc2 \
        curl iperf3 iputils-arping iputils-ping netcat-openbsd tcpdump; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /etc/openvswitch/* /var/lib/openvswitch/* /var/lib/ovn/*; \
    mkdir -p /kube-ovn /etc/ovn /run/ovn /run/openvswitch /run/kube-ovn

# Labs add their own programs to this stage.
FROM debian-packages AS without-programs

# Replaces the stable suite's OVN and Open vSwitch. OVN=stable replaces only the latter.
COPY --from=ovn /out/ /tmp/ovn/
RUN set -eu; \
    if ls /tmp/ovn | grep -q '^ovn'; then dpkg --purge ovn-central ovn-host ovn-ic ovn-ic-db ovn-common; fi; \
    if [ -n "$(ls /tmp/ovn)" ]; then \
        DEBIAN_FRONTEND=noninteractive apt-get install -y --purge --no-install-recommends /tmp/ovn/*.deb; \
    fi; \
    rm -rf /tmp/ovn /var/lib/ovn/*; \
    mkdir -p /etc/ovn /run/ovn /var/lib/ovn; \
    ovs-vswitchd --version; \
    /usr/share/openvswitch/scripts/ovs-monitor-ipsec --help > /dev/null; \
    ovn-controller --version; \
    ovn-northd --version

# - The IPsec monitor lets strongSwan choose its address by routing, but OVN sends from each tunnel's local_ip.
# - The AppArmor profiles of a host's own strongSwan attach by resolved path, also in a privileged container, and permit
#   neither Weir's configuration nor its socket.
RUN set -eu; \
    monitor=/usr/share/openvswitch/scripts/ovs-monitor-ipsec; \
    sed -i 's/^    left=%any$/    left=$local_ip/' "$monitor"; \
    if grep 'left=%any' "$monitor"; then exit 1; fi; \
    mkdir -p /usr/libexec/weir; \
    for program in charon stroke; do \
        mv "/usr/lib/ipsec/$program" /usr/libexec/weir/; \
        ln -s "/usr/libexec/weir/$program" /usr/lib/ipsec/; \
    done

COPY deploy/scripts/ /kube-ovn/

RUN set -eu; \
    chmod 0755 /kube-ovn/*.sh /kube-ovn/ipsec/*.sh; \
    for program in weir weir-central kube-ovn-controller kube-ovn-daemon gobgp gobgpd; do \
        ln -s "/kube-ovn/$program" /usr/local/bin/; \
    done; \
    ln -s /kube-ovn/weir /usr/local/bin/kubectl-ko; \
    ln -s weir /kube-ovn/kubectl-ko

WORKDIR /kube-ovn
ENV WEIR_OVN_ALLOCATOR=libjemalloc.so.2
# See ovn/patches/wait-for-clients.patch.
ENV OVN_NORTHD_WAIT_FOR_CLIENTS=true

FROM without-programs

# Last, so that new programs rebuild nothing else. deploy/tools/release.sh takes the CLI from this layer.
COPY --from=programs /out/ /kube-ovn/
