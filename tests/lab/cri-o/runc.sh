#!/bin/bash
# runc for CRI-O, as tolerant as the lab's containerd: a machine may lack CAP_SYS_RESOURCE or the hugetlb cgroup.
set -eu
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin
process='del(.oomScoreAdj) | .capabilities[]? -= ["CAP_SYS_RESOURCE"]'

# edit FILE FILTER
edit() {
    edited=$(jq "$2" "$1")
    echo "$edited" > "$1"
}

previous=
for argument; do
    case $previous in
    --bundle) edit "$argument/config.json" "del(.linux.resources.hugepageLimits) | .process |= ($process)" ;;
    --process) edit "$argument" "$process" ;;
    esac
    previous=$argument
done
exec runc "$@"
