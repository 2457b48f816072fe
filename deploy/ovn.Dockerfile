# Replaces the OVN in Weir's image, and keeps its Open vSwitch. `make image` builds it. The context has Debian's packages,
# or the source archives of OVN and of the OVS that it is compiled with, or scripts/ovn.sh, which downloads the packages.

ARG WEIR_IMAGE
ARG BASE_IMAGE=docker.io/library/debian:trixie-slim

# Sources become a package too, so that scanners find OVN's version.
FROM ${BASE_IMAGE} AS packages
ARG OVN=
ARG UPDATED=
COPY . /in/
RUN set -eu; \
    mkdir /out; \
    if [ -f /in/ovn.sh ]; then folder=$(bash /in/ovn.sh "$OVN"); cp "$folder"/*.deb /in; fi; \
    if cp /in/*.deb /out 2>/dev/null; then exit; fi; \
    apt-get update --error-on=any; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends autoconf automake gcc libc6-dev \
        libcap-ng-dev libssl-dev libtool libunbound-dev make pkgconf python3 xz-utils; \
    mkdir /ovn /ovs /package /package/DEBIAN; \
    tar -xf /in/ovn[-_]*.tar* -C /ovn --strip-components=1; \
    tar -xf /in/o*vs*[-_]*.tar* -C /ovs --strip-components=1; \
    set -- --prefix=/usr --localstatedir=/var --sysconfdir=/etc --enable-ssl CFLAGS=-O2; \
    cd /ovs; ./boot.sh; ./configure "$@"; make -j"$(nproc)"; \
    cd /ovn; ./boot.sh; ./configure "$@" --with-ovs-source=/ovs --with-dbdir=/var/lib/ovn; \
    make -j"$(nproc)" install-strip DESTDIR=/package; \
    rm -rf /package/usr/include /package/usr/lib /package/usr/share/man /package/var/run; \
    printf '%s\n' 'Package: ovn' "Version: $(northd/ovn-northd --version | sed -n '1s/.* //p')" \
        "Architecture: $(dpkg --print-architecture)" 'Maintainer: Weir' 'Description: OVN, built from its source' \
        > /package/DEBIAN/control; \
    dpkg-deb --build /package /out

FROM ${WEIR_IMAGE}
COPY --from=packages /out/ /tmp/ovn/
RUN set -eu; \
    dpkg --purge ovn-central ovn-host ovn-ic ovn-ic-db ovn-common; \
    dpkg --install /tmp/ovn/*.deb; \
    rm -rf /tmp/ovn /var/lib/ovn/*; \
    mkdir -p /etc/ovn /run/ovn /var/lib/ovn; \
    ovn-controller --version; \
    ovn-northd --version
