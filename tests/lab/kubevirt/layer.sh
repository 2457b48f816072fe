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
echo root:x:0:0::/root:/bin/bash > etc/passwd
echo root:x:0: > etc/group
# KubeVirt's name of the user, and Debian's.
for user in qemu libvirt-qemu; do
    echo "$user:x:107:107::/home/qemu:/bin/bash" >> etc/passwd
    echo "$user:x:107:" >> etc/group
done
# virt-handler follows this link from outside of the container.
ln -s ../run var/run
# Debian has only the monolithic daemon. KubeVirt looks for the process and the socket by name.
ln usr/sbin/libvirtd usr/libexec/virtqemud
install /dev/stdin usr/sbin/virtqemud <<'SCRIPT'
#!/bin/sh
mkdir -p /run/libvirt && ln -sf libvirt-sock /run/libvirt/virtqemud-sock
exec /usr/libexec/virtqemud "$@"
SCRIPT
setcap cap_net_bind_service=ep usr/bin/virt-launcher-monitor
tar --create --xattrs --xattrs-include=security.capability --numeric-owner --file "$archive" .
