#!/bin/bash
# Packs one file system for all of KubeVirt's containers.
#
#   layer.sh DEBIAN_ROOT BUILT ARCHIVE
set -euo pipefail
debian=$1 built=$2 archive=$3
root=$archive.root
trap 'rm -rf "$root"' EXIT
# Hard links: files are replaced below, never changed.
cp -al "$debian" "$root"
cd "$root"
rm -rf dev/* etc/libvirt etc/passwd etc/group run/* var/run var/cache var/lib/apt

cp "$built"/bin/* usr/bin
install -D -m 644 -t etc/libvirt "$built"/*.conf
touch etc/libvirt/virtlogd.conf
printf 'root:x:0:0::/root:/bin/bash\nqemu:x:107:107::/home/qemu:/bin/bash\n' > etc/passwd
printf 'root:x:0:\nqemu:x:107:\n' > etc/group
# virt-handler follows this link from outside of the container.
ln -s ../run var/run
# Debian has only the monolithic daemon.
ln usr/sbin/libvirtd usr/sbin/virtqemud
setcap cap_net_bind_service=ep usr/bin/virt-launcher-monitor
tar --create --xattrs --xattrs-include=security.capability --numeric-owner --file "$archive" .
