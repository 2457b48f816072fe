#!/bin/sh
# The service of the lab's Docker host. kind's nodes are privileged, so they get neither the machine's devices nor its settings.
set -eu

if ! mountpoint -q /var/lib/docker; then
    # Docker stacks its own overlays there.
    mkdir -p /var/lib/containerd/docker /var/lib/docker
    mount --bind /var/lib/containerd/docker /var/lib/docker

    mkdir /run/dev
    mount -t tmpfs -o mode=755 tmpfs /run/dev
    mkdir /run/dev/net /run/dev/pts /run/dev/shm
    cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/fd /dev/stdin /dev/stdout /dev/stderr /run/dev/
    cp -a /dev/net/tun /run/dev/net/
    cp -a /dev/null /run/dev/kmsg
    ln -s pts/ptmx /run/dev/ptmx
    mount --bind /dev/pts /run/dev/pts
    mount --bind /dev/shm /run/dev/shm
    mount --rbind /run/dev /dev

    mount --bind /proc/sys/net /proc/sys/net
    mount --rbind /proc/sys /proc/sys
    mount -o remount,bind,ro /proc/sys
fi

exec dockerd
