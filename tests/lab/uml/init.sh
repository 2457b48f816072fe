#!/bin/bash
# PID 1 of `lab uml`. It starts on the machine's root, and runs the job on a copy-on-write view of it.
# shellcheck disable=SC2154 # The kernel's command line sets `job`.
set -eu
export PATH=/usr/sbin:/usr/bin
# A failure ends PID 1, and so the kernel.
disk=$job/mounted root=$job/root

mount -t proc proc /proc
mount -t ext4 -o noatime,nobarrier /dev/ubda "$disk"
mkdir "$disk"/{upper,work,labs}
mount -t overlay -o "lowerdir=/,upperdir=$disk/upper,workdir=$disk/work" root "$root"

# usage: mount_new TYPE PATH [OPTIONS]
mount_new() { mount --mkdir -t "$1" -o "${3:-rw}" "$1" "$root$2"; }
mount_new proc /proc
mount_new sysfs /sys
mount_new cgroup2 /sys/fs/cgroup favordynmods
mount_new devtmpfs /dev
mount_new devpts /dev/pts
mount_new tmpfs /dev/shm
mount_new tmpfs /run mode=755
ln -s /proc/self/fd /dev/fd
ln -s fd/0 /dev/stdin
ln -s fd/1 /dev/stdout
ln -s fd/2 /dev/stderr

# Nodes keep their own overlays there.
mount --mkdir --bind "$disk/labs" "$root/var/lib/weir-lab"
while read -r folder; do mount_new hostfs "$folder" "$folder"; done <"$job/shared-folders"

# Everything is built in, and modprobe must know that.
mkdir -p "$root/lib/modules"
cp -r "$job/modules/." "$root/lib/modules"
ip link set lo up

cd "$root"
pivot_root . mnt
exec /bin/bash "$job/session.sh"
