#!/usr/bin/env bash
# Makes the Debian packages of an OVN. It runs in the image build, and installs compilers if it needs them.
# usage: packages.sh INPUT OUTPUT
#
# INPUT has one of these:
# - Debian's packages. If source/ has their source package and openvswitch-source, ovn-northd is corrected.
# - The source archives of OVN and of the OVS that it is compiled with.
set -euo pipefail
input=$1 output=$2
configure=(--prefix=/usr --localstatedir=/var --sysconfdir=/etc --enable-ssl --disable-dependency-tracking)
jobs=-j$(nproc)
mkdir -p "$output"

install_tools() {
  apt-get update --error-on=any
  DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
    autoconf automake dpkg-dev gcc libc6-dev libcap-ng-dev libssl-dev libtool libunbound-dev make patch pkgconf python3 xz-utils
  eval "$(DEB_BUILD_MAINT_OPTIONS=hardening=+all DEB_CFLAGS_MAINT_STRIP=-g dpkg-buildflags --export=sh)"
}

apply_patches() { bash "$(dirname "$0")/apply-patches.sh" /ovn /ovs >/applied; }

# Tells operators and tests which bugs this northd does not have.
record_patches() { install -D --mode=644 /applied /package/usr/share/ovn/weir-patches; }

# libtool is a long script that runs for each object, and dash reads it faster than bash.
configure_source() { autoreconf --force --install && CONFIG_SHELL=/bin/dash ./configure "${configure[@]}" "$@"; }

# Makes a library without optimizing the objects that match a pattern of make. They have code that northd links but does
# not run, and would take half of the time.
# usage: make_library NAME PATTERN...
make_library() {
  # Automake generates headers only for its default target.
  # shellcheck disable=SC2016 # make expands it.
  echo 'generated: $(BUILT_SOURCES)' | make "$jobs" -f Makefile -f - generated
  for pattern in "${@:2}"; do
    echo "${1%/*}/$pattern.lo: CFLAGS += -O0 -U_FORTIFY_SOURCE"
  done | make "$jobs" -f Makefile -f - "$1"
}

replace_northd() {
  dpkg-source --extract "$input"/source/ovn_*.dsc /ovn
  dpkg-deb --extract "$input"/source/openvswitch-source_*.deb /unpacked
  mv /unpacked/usr/src/openvswitch /ovs
  apply_patches

  cd /ovs
  configure_source
  make_library lib/libopenvswitch.la conntrack{,-%} ct-dpif dpctl dpif{,-%} netdev{,-%} netlink-% odp-% ofp-% tc ipf \
    bfd cfm lacp stp rstp{,-%} lldp/% ovs-lldp mcast-snooping classifier db-ctl-base rconn vconn vswitch-idl \
    bundle dp-packet{,-%} flow learn learning-switch mac-learning match meta-flow multipath nx-match ovs-router pcap-file \
    route-table table tnl-% tun-metadata
  make_library ovsdb/libovsdb.la %
  make ovsdb/ovsdb-idlc

  cd /ovn
  configure_source --with-ovs-source=/ovs --with-dbdir=/var/lib/ovn
  make_library lib/libovn.la ovn-ic-% ovn-br-%
  make "$jobs" northd/ovn-northd

  dpkg-deb --raw-extract "$output"/ovn-central_*.deb /package
  rm "$output"/ovn-central_*.deb
  install --strip northd/ovn-northd /package/usr/bin/ovn-northd
  record_patches
  sed -i '/^Version:/ s/$/+weir6/' /package/DEBIAN/control
  (cd /package && find usr -type f -exec md5sum {} + >DEBIAN/md5sums)
  dpkg-deb -Zgzip -z1 --build /package "$output"
}

# The result is a package too, so that scanners find OVN's version.
compile_archives() {
  mkdir -p /ovn /ovs /package/DEBIAN
  tar -xf "$input"/ovn[-_]*.tar* -C /ovn --strip-components=1
  tar -xf "$input"/o*vs*[-_]*.tar* -C /ovs --strip-components=1
  apply_patches
  cd /ovs
  configure_source
  make "$jobs"
  cd /ovn
  configure_source --with-ovs-source=/ovs --with-dbdir=/var/lib/ovn
  make "$jobs" install-strip DESTDIR=/package
  rm -rf /package/usr/include /package/usr/lib /package/usr/share/man /package/var/run
  record_patches
  cat >/package/DEBIAN/control <<END
Package: ovn
Version: $(northd/ovn-northd --version | sed -n '1s/.* //p')
Architecture: $(dpkg --print-architecture)
Maintainer: Weir
Description: OVN, built from its source
END
  dpkg-deb -Zgzip -z1 --build /package "$output"
}

if compgen -G "$input/*.deb" >/dev/null; then
  cp "$input"/*.deb "$output"
  if compgen -G "$input/source/ovn_*.dsc" >/dev/null; then
    install_tools
    replace_northd
  fi
else
  install_tools
  compile_archives
fi

# The build would spend time on storing them in a layer.
rm -rf /ovs /ovn /unpacked /package /var/cache/apt/archives/*.deb /var/lib/apt/lists/*
