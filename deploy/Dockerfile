# One image for all of Weir's pods. Context: bin/ and scripts/, see README.md.
FROM debian:trixie-slim

# Packages must not start daemons while they are installed: there may be no init,
# and the build may share the machine's network.
RUN set -eu; \
    printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d; \
    chmod 0755 /usr/sbin/policy-rc.d; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        openvswitch-switch ovn-central ovn-host \
        iptables ipset iproute2 kmod procps; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /etc/openvswitch/* /var/lib/openvswitch/* /var/lib/ovn/*; \
    mkdir -p /kube-ovn /etc/ovn /run/ovn /run/openvswitch /run/kube-ovn

COPY scripts/ /kube-ovn/

RUN set -eu; \
    chmod 0755 /kube-ovn/*.sh; \
    ln -s /kube-ovn/weir /usr/local/bin/weir; \
    ln -s /kube-ovn/weir /usr/local/bin/kubectl-ko; \
    ln -s /kube-ovn/kube-ovn-controller /usr/local/bin/kube-ovn-controller; \
    ln -s /kube-ovn/kube-ovn-daemon /usr/local/bin/kube-ovn-daemon; \
    ln -s weir /kube-ovn/kubectl-ko

WORKDIR /kube-ovn

# Last, so that new binaries rebuild nothing else.
COPY bin/ /kube-ovn/
