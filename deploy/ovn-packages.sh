#!/usr/bin/env bash
# Makes the Debian packages of an OVN. It runs in ovn.Dockerfile, and installs compilers if it needs them.
# usage: ovn-packages.sh INPUT OUTPUT
#
# INPUT has one of these:
# - Debian's packages. If source/ has their source package and openvswitch-source, ovn-northd is corrected.
# - The source archives of OVN and of the OVS that it is compiled with.
set -euo pipefail
input=$1 output=$2
configure=(--prefix=/usr --localstatedir=/var --sysconfdir=/etc --enable-ssl)
jobs=-j$(nproc)
mkdir -p "$output"

install_tools() {
  apt-get update --error-on=any
  DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends autoconf automake dpkg-dev gcc libc6-dev \
    libcap-ng-dev libssl-dev libtool libunbound-dev make patch pkgconf python3 xz-utils
  eval "$(DEB_BUILD_MAINT_OPTIONS=hardening=+all DEB_CFLAGS_MAINT_STRIP=-g dpkg-buildflags --export=sh)"
}

# northd finds a datapath group by the number of its members, but dynamic_bitmap_or() does not count the members that it
# adds. So northd takes a group of load balancer flows for unused, and edits it when one of its flows moves. Then one VIP
# that two VPCs share puts all load balancers of the one on the switches of the other.
faulty_function='/^dynamic_bitmap_or(/,/^}/'

miscounts_groups() {
  local text
  text=$(sed -n "$faulty_function p" /ovn/lib/ovn-util.h)
  [[ -n $text && $text != *n_elems* ]]
}

correct_count() {
  sed -i "$faulty_function s/^}/    db->n_elems = dynamic_bitmap_count1(db);\n}/" /ovn/lib/ovn-util.h
}

# When a load balancer loses an IP, northd removes it from the router's IPs, even if another load balancer of that router
# has it too. The router then stops answering ARP and ND for it. This patch adds the IPs of the others again. It leaves out
# load balancer groups, which Weir does not use.
patch_router_ips() {
  patch --forward --batch --silent --fuzz=0 "$@" /ovn/northd/en-lr-stateful.c <<'END'
@@ -267,6 +267,18 @@
             remove_lrouter_lb_reachable_ips(lr_stateful_rec, lb->neigh_mode,
                                             &clb->deleted_vips_v4,
                                             &clb->deleted_vips_v6);
+            if (!sset_is_empty(&clb->deleted_vips_v4)
+                || !sset_is_empty(&clb->deleted_vips_v6)) {
+                for (size_t i = 0; i < od->nbr->n_load_balancer; i++) {
+                    const struct ovn_lb_datapaths *other =
+                        ovn_lb_datapaths_find(input_data.lb_datapaths_map,
+                            &od->nbr->load_balancer[i]->header_.uuid);
+                    ovs_assert(other);
+                    build_lrouter_lb_ips(lr_stateful_rec->lb_ips, other->lb);
+                    build_lrouter_lb_reachable_ips(lr_stateful_rec, od,
+                                                   other->lb);
+                }
+            }
             add_neigh_ips_to_lrouter(lr_stateful_rec, od, lb->neigh_mode,
                                      &clb->inserted_vips_v4,
                                      &clb->inserted_vips_v6);
END
}

drops_router_ips() { patch_router_ips --dry-run >/dev/null; }

correct_source() {
  if miscounts_groups; then correct_count; fi
  if drops_router_ips; then patch_router_ips; fi
}

configure_source() { autoreconf --force --install && ./configure "${configure[@]}" "$@"; }

# Automake generates headers only for its default target.
make_only() {
  # shellcheck disable=SC2016 # make expands it.
  echo 'generated: $(BUILT_SOURCES)' | make "$jobs" -f Makefile -f - generated
  make "$jobs" "$@"
}

replace_northd() {
  dpkg-source --extract "$input"/source/ovn_*.dsc /ovn
  miscounts_groups || drops_router_ips || return 0
  correct_source
  dpkg-deb --extract "$input"/source/openvswitch-source_*.deb /unpacked
  mv /unpacked/usr/src/openvswitch /ovs
  cd /ovs
  configure_source
  make_only lib/libopenvswitch.la ovsdb/libovsdb.la ovsdb/ovsdb-idlc
  cd /ovn
  # Open vSwitch 4.0 dropped these functions, which did something only on Windows.
  grep -q service_start /ovs/lib/daemon.h ||
    sed -i -e 's/should_service_stop()/false/' -e '/^ *service_st\(art\|op\)(.*);$/d' northd/ovn-northd.c
  configure_source --with-ovs-source=/ovs --with-dbdir=/var/lib/ovn
  make_only northd/ovn-northd

  dpkg-deb --raw-extract "$output"/ovn-central_*.deb /package
  rm "$output"/ovn-central_*.deb
  install --strip northd/ovn-northd /package/usr/bin/ovn-northd
  sed -i '/^Version:/ s/$/+weir2/' /package/DEBIAN/control
  (cd /package && find usr -type f -exec md5sum {} + >DEBIAN/md5sums)
  dpkg-deb --build /package "$output"
}

# The result is a package too, so that scanners find OVN's version.
compile_archives() {
  mkdir -p /ovn /ovs /package/DEBIAN
  tar -xf "$input"/ovn[-_]*.tar* -C /ovn --strip-components=1
  tar -xf "$input"/o*vs*[-_]*.tar* -C /ovs --strip-components=1
  correct_source
  cd /ovs
  configure_source
  make "$jobs"
  cd /ovn
  configure_source --with-ovs-source=/ovs --with-dbdir=/var/lib/ovn
  make "$jobs" install-strip DESTDIR=/package
  rm -rf /package/usr/include /package/usr/lib /package/usr/share/man /package/var/run
  cat >/package/DEBIAN/control <<END
Package: ovn
Version: $(northd/ovn-northd --version | sed -n '1s/.* //p')
Architecture: $(dpkg --print-architecture)
Maintainer: Weir
Description: OVN, built from its source
END
  dpkg-deb --build /package "$output"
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
