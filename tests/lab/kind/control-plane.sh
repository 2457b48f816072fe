#!/bin/sh
# Stands in for etcd and CoreDNS in kubeadm's images, and adapts its settings to the lab's older builds of them.
set -eu

case ${0##*/} in
etcd)
    for argument; do
        shift
        case $argument in
        --feature-gates=*) ;;
        --watch-progress-notify-interval=*) set -- "$@" "--experimental-${argument#--}" ;;
        *) set -- "$@" "$argument" ;;
        esac
    done
    exec /opt/etcd --unsafe-no-fsync "$@"
    ;;
coredns)
    sed '/^ *disable /d' "$2" >/dev/shm/Corefile
    exec /opt/coredns -conf /dev/shm/Corefile
    ;;
esac
