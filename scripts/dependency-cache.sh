#!/usr/bin/env bash
# Shares compiled dependencies between the clones on a machine.
# usage: dependency-cache.sh restore | save
#
# Cargo checks every restored artifact, so a stale cache only costs time. Weir's own crates are left out: Cargo
# checks those by modification time, which means nothing in another clone.
set -euo pipefail
cd "$(dirname "$0")/.."
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/dependencies
mkdir -p "$cache" target
exec 9>"$cache/lock"
flock 9
draft=target/dependencies
rm -rf $draft

case $1 in
restore)
  [ ! -e target/debug ] && [ -e "$cache/key" ] || exit 0
  echo "== restoring compiled dependencies"
  cp -a --reflink=auto "$cache/debug" $draft
  mv $draft target/debug
  ;;
save)
  key=$({ rustc -vV; cat Cargo.lock Cargo.toml ./*/Cargo.toml ./*/*/Cargo.toml; } | sha256sum)
  [ "$key" != "$(cat "$cache/key" 2>/dev/null)" ] || exit 0
  mkdir -p $draft/debug
  cp -al target/debug/{.fingerprint,build,deps} $draft/debug
  cargo clean --quiet --workspace --target-dir $draft
  rm -rf "$cache/key" "$cache/debug"
  cp -a --reflink=auto $draft/debug "$cache"
  echo "$key" >"$cache/key"
  rm -rf $draft
  ;;
*)
  echo "usage: $0 restore | save" >&2
  exit 2
  ;;
esac
