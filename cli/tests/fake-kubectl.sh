#!/bin/sh
# A fake kubectl for tests. It answers pod lookups; for `exec` it prints the arguments and exits with 7.
# It rejects `apply`, with the object as the message.
case "$*" in
*" exec "*) printf 'EXEC:'; printf ' [%s]' "$@"; echo; exit 7 ;;
*" apply "*) cat >&2; exit 1 ;;
*"get --raw /api/v1/namespaces"*) printf '{"items": []}' ;;
*"get lease"*) printf 'kube-ovn-controller-b_0f1e' ;;
*"--selector app=kube-ovn-controller"*) printf 'kube-ovn-controller-a kube-ovn-controller-b' ;;
*ovn-nb-leader=true*) printf 'ovn-central-x' ;;
*ovn-sb-leader=true*) printf 'ovn-central-y' ;;
*"--selector app in (ovs,ovs-dpdk)"*spec.nodeName=n1*) printf 'ovs-ovn-n1' ;;
*"--selector app=kube-ovn-cni"*spec.nodeName=n1*) printf 'kube-ovn-cni-n1' ;;
*spec.nodeName=*) ;;
*) echo "unexpected: $*" >&2; exit 1 ;;
esac
