#!/usr/bin/env bash
# Lets a new clone start from the last debug build on this machine, so that Cargo compiles only what differs.
# usage: build-cache.sh restore | save
#
# Cargo compares modification times, which mean nothing in another clone. So the cache also has the sources of its
# build. A file with the same content gets its time from there, and any other file gets the present time.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/build
mkdir -p "$cache" target
exec 9>"$cache/lock"
flock 9

sources() {
  find . \( -name .git -o -name target -o -name node_modules \) -prune -o -type f -print0
}

# usage: copy_build FROM TO
copy_build() {
  rm -rf "$2"
  mkdir -p "$2"
  cp -al "$1/build" "$2" 2>/dev/null || cp -a --reflink=auto "$1/build" "$2"

  # The compiler replaces libraries and programs, so links to them are safe. Other files are rewritten in place.
  local to
  to=$(realpath "$2")
  (cd "$1" && find build -type f ! -name '*.rlib' ! -name '*.rmeta' ! -executable -print0 |
    xargs -0 -r cp -a --parents --remove-destination --target-directory "$to")
}

restore_times() {
  local file
  while IFS= read -r -d '' file; do
    if cmp -s "$file" "$cache/sources/$file"; then touch -r "$cache/sources/$file" "$file"; else touch "$file"; fi
  done < <(sources)
  [ "$PWD" != "$(cat "$cache/clone")" ] || return 0

  # Cargo does not notice that a crate has the other clone's path compiled in.
  local paths='env!\("CARGO_(MANIFEST_|BIN_EXE_|TARGET_TMPDIR)'
  sources | { xargs -0 grep -lZE --include='*.rs' "$paths" || true; } | xargs -0 -r touch
  # Clippy's results name the other clone's copy of this file.
  cmp -s clippy.toml "$cache/sources/clippy.toml" || sources | xargs -0 touch
}

case ${1:-} in
restore)
  [ ! -e target/debug ] && [ -e "$cache/key" ] || exit 0
  echo "== restoring the last build on this machine"

  copy_build "$cache/debug" target/restored
  restore_times
  mv target/restored target/debug
  ;;
save)
  # Waits for a running Cargo.
  exec 8>>target/debug/.cargo-lock
  flock 8
  key=$(find target/debug/build -path '*/fingerprint/*' -type f -printf '%p %T@\n' | sort | sha256sum)
  [ "$key" != "$(cat "$cache/key" 2>/dev/null)" ] || exit 0

  rm -rf "$cache/key" "$cache/sources"
  mkdir "$cache/sources"
  sources | xargs -0 cp -a --parents --target-directory "$cache/sources"
  copy_build target/debug "$cache/debug"
  echo "$PWD" >"$cache/clone"
  echo "$key" >"$cache/key"
  ;;
*)
  echo "usage: $0 restore | save" >&2
  exit 2
  ;;
esac
