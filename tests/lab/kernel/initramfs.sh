#!/busybox sh
# shellcheck shell=dash
# Mounts a guest node's disk, and the folders that it shares with the lab.
set -eu
/busybox mkdir -p /bin /dev /new
/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod "$module"; done
mount -t ext4 -o noatime /dev/vda /new
mkdir /dev/pts /dev/shm
ln -s /proc/self/fd /dev/fd
for mount in devtmpfs:dev devpts:dev/pts tmpfs:dev/shm proc:proc sysfs:sys tmpfs:run; do
    mount -t "${mount%:*}" none "/new/${mount#*:}"
done
for folder in etc log; do
    mkdir -p "/new/opt/weir-lab/$folder"
    mount -t 9p -o trans=virtio,version=9p2000.L "$folder" "/new/opt/weir-lab/$folder"
done
exec switch_root /new /bin/bash /opt/weir-lab/etc/init.sh
