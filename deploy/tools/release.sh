#!/usr/bin/env bash
# Collects a release from the image that `make image` has built. Needs Python, and either Helm and Syft or micromamba.
# usage: release.sh VERSION FOLDER IMAGE CONTAINER-TOOL...
set -euo pipefail
cd "$(dirname "$0")/../.."
version=$1 folder=$2 image=$3
shift 3
mkdir -p "$folder"

tools=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/release-tools
PATH=$PATH:$tools/bin
if ! type helm syft >/dev/null 2>&1; then
  micromamba create --quiet --yes --override-channels -c conda-forge --prefix "$tools" kubernetes-helm=4 syft=1.44
fi

name=weir-$version
cli=$name-linux-$(uname -m)
rm -f "$folder/$name-image.tar"
if [[ $1 == *buildah ]]; then
  # shellcheck disable=SC2086 # Several options.
  "$@" push --quiet ${PUSH_FLAGS:-} "$image" "docker-archive:$folder/$name-image.tar:$image"
else
  "$@" save --output "$folder/$name-image.tar" "$image"
fi
helm package deploy/chart --destination "$folder"

from_archive() { tar --extract --to-stdout --file "$folder/$name-image.tar" "$1"; }
layer=$(from_archive manifest.json | python3 -c 'import json, sys; print(json.load(sys.stdin)[0]["Layers"][-1])')
# tar recognizes a compressed layer only in a file.
from_archive "$layer" >"$folder/layer"
tar --extract --to-stdout --file "$folder/layer" kube-ovn/weir >"$folder/$cli"
rm "$folder/layer"
chmod +x "$folder/$cli"

# The image has Debian's packages and Go modules. Rust executables do not list their crates.
export SYFT_CHECK_FOR_APP_UPDATE=false
describe() { syft scan --quiet --source-name weir --source-version "$version" "$1" --output "spdx-json=$folder/$2"; }
describe "docker-archive:$folder/$name-image.tar" "$name-image.spdx.json"
describe file:Cargo.lock "$name-crates.spdx.json"

cd "$folder"
sha256sum "$name"{.tgz,-image.tar,-image.spdx.json,-crates.spdx.json} "$cli" | tee SHA256SUMS
