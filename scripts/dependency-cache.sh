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
  mkdir -p $draft/debug
  cp -al target/debug/{.fingerprint,build,deps} $draft/debug
  cargo clean --quiet --workspace --target-dir $draft
  # The key lists the cached units, whose names have a hash of the compiler, the profile and the features.
  units=$(ls $draft/debug/.fingerprint)
  if [ ! -e "$cache/key" ] || grep -qvxFf "$cache/key" <<<"$units"; then
    rm -rf "$cache/key" "$cache/debug"
    cp -a --reflink=auto $draft/debug "$cache"
    echo "$units" >"$cache/key"
  fi
  rm -rf $draft
  ;;
*)
  echo "usage: $0 restore | save" >&2
  exit 2
  ;;
esac
