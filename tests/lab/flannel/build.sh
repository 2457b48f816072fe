#!/usr/bin/env bash
# Builds flanneld from a downloaded Go module, without the backend that needs a cloud's SDK.
# usage: build.sh SOURCE PROGRAM
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp -r --no-preserve=mode "$1/." "$work"
cd "$work"
sed -i '/backend\/tencentvpc/d' main.go
GOTOOLCHAIN=local CGO_ENABLED=1 GOGC=400 go build -trimpath -buildvcs=false '-gcflags=all=-l -dwarf=false' -ldflags '-s -w' -o "$2" .
