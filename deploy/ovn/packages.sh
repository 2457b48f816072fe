#!/usr/bin/env bash
# Makes the Debian packages of an OVN and its Open vSwitch. It runs in the image build, and installs compilers if it needs them.
# usage: packages.sh INPUT OUTPUT
#
# INPUT has one of these:
# - Debian's packages. If source/ has their source package and openvswitch-source, that Open vSwitch is compiled, and
#   ovn-northd, ovn-controller and ovn-trace are corrected.
# - The source archives of OVN and of the OVS that it is compiled with.
set -euo pipefail
input=$1 output=$2
here=$(realpath "$(dirname "$0")")
# shellcheck source=deploy/ovn/compile.sh
. "$here/compile.sh"
mkdir -p "$output"

apply_patches() { bash "$here/apply-patches.sh" /ovn /ovs >/applied; }

# Tells operators and tests which bugs this OVN does not have.
record_patches() { install -D --mode=644 /applied /package/usr/share/ovn/weir-patches; }

# Unpacks one of Debian's packages to /package, with a program of this build in place of its own.
# usage: replace_program PACKAGE PROGRAM
replace_program() {
  dpkg-deb --raw-extract "$output/$1"_*.deb /package
  rm "$output/$1"_*.deb
  install --strip --target-directory=/package/usr/bin "$2"
  sed -i '/^Version:/ s/$/+weir10/' /package/DEBIAN/control
}

repack() {
  (cd /package && find usr -type f -exec md5sum {} + >DEBIAN/md5sums)
  build_package
}

correct_packages() {
  dpkg-source --extract "$input"/source/ovn_*.dsc /ovn
  unpack_ovs "$input/source"
  apply_patches
  package_ovs

  cd /ovn
  configure_source --with-ovs-source=/ovs --with-dbdir=/var/lib/ovn
  generate_headers
  # The programs link these objects but do not run them, and optimizing them takes long.
  echo 'lib/ovn-ic-%.lo lib/ovn-br-%.lo: CFLAGS += -O0 -U_FORTIFY_SOURCE' |
    make "$jobs" -f Makefile -f - northd/ovn-northd controller/ovn-controller utilities/ovn-trace

  replace_program ovn-central northd/ovn-northd
  record_patches
  repack

  replace_program ovn-host controller/ovn-controller
  repack

  # The other packages depend on Debian's exact version of this one.
  local version
  version=$(dpkg-deb --field "$output"/ovn-common_*.deb Version)
  replace_program ovn-common utilities/ovn-trace
  sed -i "/^Version:/ a Provides: ovn-common (= $version)" /package/DEBIAN/control
  repack
}

# The result is a package too, so that scanners find OVN's version.
compile_archives() {
  mkdir -p /ovn /ovs
  tar -xf "$input"/ovn[-_]*.tar* -C /ovn --strip-components=1
  tar -xf "$input"/o*vs*[-_]*.tar* -C /ovs --strip-components=1
  apply_patches
  package_ovs
  make "$jobs"

  cd /ovn
  configure_source --with-ovs-source=/ovs --with-dbdir=/var/lib/ovn
  make "$jobs" install-strip DESTDIR=/package
  rm -rf /package/usr/include /package/usr/lib /package/usr/share/man /package/var/run
  record_patches
  mkdir /package/DEBIAN
  cat >/package/DEBIAN/control <<END
Package: ovn
Version: $(northd/ovn-northd --version | sed -n '1s/.* //p')
Architecture: $(dpkg --print-architecture)
Maintainer: Weir
Description: OVN, built from its source
END
  build_package
}

if compgen -G "$input/*.deb" >/dev/null; then
  cp "$input"/*.deb "$output"
  if compgen -G "$input/source/ovn_*.dsc" >/dev/null; then
    install_tools
    correct_packages
  fi
else
  install_tools
  compile_archives
fi

# The build would spend time on storing them in a layer.
rm -rf /ovs /ovn /var/cache/apt/archives/*.deb /var/lib/apt/lists/*
