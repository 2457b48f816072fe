# shellcheck shell=bash
# Compiles Open vSwitch in /ovs, and makes Debian packages. Source it in an image build, with `output` set to their folder.

jobs=-j$(nproc)

install_packages() {
  DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "$@"
}

install_tools() {
  apt-get update --error-on=any
  install_packages autoconf automake dpkg-dev gcc libc6-dev libcap-ng-dev libssl-dev libtool libunbound-dev make patch pkgconf python3 xz-utils
  eval "$(DEB_BUILD_MAINT_OPTIONS=hardening=+all DEB_CFLAGS_MAINT_STRIP=-g dpkg-buildflags --export=sh)"
}

# libtool is a long script that runs for each object, and dash reads it faster than bash.
configure_source() {
  autoreconf --force --install
  CONFIG_SHELL=/bin/dash ./configure --prefix=/usr --localstatedir=/var --sysconfdir=/etc --enable-ssl --disable-dependency-tracking "$@"
}

# Automake generates headers only for its default target.
generate_headers() {
  # shellcheck disable=SC2016 # make expands it.
  echo 'generated: $(BUILT_SOURCES)' | make "$jobs" -f Makefile -f - generated
}

# usage: unpack_ovs FOLDER-WITH-SOURCE-PACKAGE
unpack_ovs() {
  dpkg-deb --extract "$1"/openvswitch-source_*.deb /unpacked
  mv /unpacked/usr/src/openvswitch /ovs
  rm -r /unpacked
}

# Prints the packages that programs need, as in a Depends field.
libraries_of() {
  # dpkg-shlibdeps insists on this file.
  mkdir -p debian && : >debian/control
  dpkg-shlibdeps -O "$@" | sed 's/^shlibs:Depends=//'
}

build_package() {
  dpkg-deb -Zgzip -z1 --build /package "${output:?}"
  rm -r /package
}

# Makes one package that replaces Debian's four, and has their paths. `make install` would also compile the tests.
package_ovs() {
  local tools=(ovsdb/ovsdb-{client,tool} utilities/ovs-{appctl,dpctl,ofctl,vsctl})
  local commands=(utilities/ovs-{pki,tcpdump})
  local scripts=(utilities/ovs-{ctl,lib} ipsec/ovs-monitor-ipsec)
  local share=/package/usr/share/openvswitch python=/package/usr/lib/python3/dist-packages

  cd /ovs || return
  configure_source --disable-afxdp
  generate_headers
  make "$jobs" vswitchd/ovs-vswitchd ovsdb/ovsdb-{server,idlc} "${tools[@]}" "${commands[@]}" "${scripts[@]}" python/ovs/{dirs,version}.py

  install --strip -D --target-directory=/package/usr/lib/openvswitch-switch vswitchd/ovs-vswitchd
  install --strip -D --target-directory=/package/usr/sbin ovsdb/ovsdb-server
  ln -s ../lib/openvswitch-switch/ovs-vswitchd /package/usr/sbin/
  install --strip -D --target-directory=/package/usr/bin "${tools[@]}"
  install --target-directory=/package/usr/bin "${commands[@]}"
  install -D --target-directory="$share/scripts" "${scripts[@]}"
  install --mode=644 --target-directory="$share" vswitchd/vswitch.ovsschema ovsdb/local-config.ovsschema
  mkdir -p "$python" /package/DEBIAN /package/{etc,var/lib,var/log}/openvswitch
  (cd python && find ovs -name '*.py' -not -path 'ovs/tests/*' -exec cp --parents --target-directory="$python" {} +)

  local version libraries
  version=$(vswitchd/ovs-vswitchd --version | sed -n '1s/.* //p')
  libraries=$(libraries_of vswitchd/ovs-vswitchd ovsdb/ovsdb-server "${tools[@]}")
  cat >/package/DEBIAN/control <<END
Package: openvswitch
Version: $version
Architecture: $(dpkg --print-architecture)
Depends: $libraries, python3, python3-sortedcontainers
Provides: openvswitch-common (= $version), openvswitch-switch (= $version)
Conflicts: openvswitch-common, openvswitch-switch, openvswitch-ipsec, python3-openvswitch
Maintainer: Weir
Description: Open vSwitch, built from its source
END
  build_package
}
