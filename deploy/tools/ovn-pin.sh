#!/usr/bin/env bash
# Rewrites deploy/ovn/pinned.txt with the files that Debian offers now, after apt has verified them.
# usage: ovn-pin.sh SUITE=VERSION
set -euo pipefail
cd "$(dirname "$0")/../.."
setting=${1:?usage: $0 SUITE=VERSION}
pins=deploy/ovn/pinned.txt

# usage: describe ARCHITECTURE FILE...
describe() {
  for file in "${@:2}"; do
    name=${file##*/}
    echo "$1 pool/main/o/${name%%[-_]*}/$name $(sha256sum <"$file" | cut -d' ' -f1) $(sha1sum <"$file" | cut -d' ' -f1)"
  done
}

amd64=$(WEIR_OVN_ARCHITECTURE=amd64 deploy/tools/ovn.sh "$setting")
arm64=$(WEIR_OVN_ARCHITECTURE=arm64 deploy/tools/ovn.sh "$setting")
header=$(grep '^#' $pins)
{
  echo "$header"
  describe source "$amd64"/source/*
  describe amd64 "$amd64"/*.deb
  describe arm64 "$arm64"/*.deb
} >$pins
