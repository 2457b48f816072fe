#!/usr/bin/env bash
# Runs cargo-nextest. It is installed into the cache on first use: from conda-forge if possible, else from source.
set -euo pipefail
root=$(dirname "$0")/..
version=$(sed -n 's/^nextest-version = "\(.*\)"/\1/p' "$root/.config/nextest.toml")
folder=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/nextest/$version

if [ ! -x "$folder/bin/cargo-nextest" ]; then
  echo "== installing cargo-nextest $version"
  if ! { command -v micromamba >/dev/null &&
    micromamba create --quiet --yes --override-channels -c conda-forge --prefix "$folder" "cargo-nextest=$version"; }; then
    cargo install --locked --debug --root "$folder" "cargo-nextest@$version"
  fi
fi >&2
exec "$folder/bin/cargo-nextest" nextest "$@"
