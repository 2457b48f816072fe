#!/usr/bin/env bash
# Runs a program that is installed into the cache on first use: from conda-forge if possible, else from crates.io.
# usage: tool.sh NAME VERSION [ARGUMENT...]
set -euo pipefail
name=$1 version=$2
folder=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/${name#cargo-}/$version

if [ ! -x "$folder/bin/$name" ]; then
  echo "== installing $name $version"
  if ! { command -v micromamba >/dev/null &&
    micromamba create --quiet --yes --override-channels -c conda-forge --prefix "$folder" "$name=$version"; }; then
    cargo install --locked --debug --root "$folder" "$name@$version"
  fi
fi >&2
exec "$folder/bin/$name" "${@:3}"
