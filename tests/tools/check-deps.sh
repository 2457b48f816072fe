#!/usr/bin/env bash
# The dependency policy, checked against Cargo.lock:
# - the bans, licences and sources of deny.toml;
# - the same features with and without tests;
# - the rules between crates that deny.toml cannot state.
set -euo pipefail
cd "$(dirname "$0")/../.."
fail() { echo "check-deps: $*" >&2; exit 1; }

# With the argument `advisories`, it also downloads the RustSec database and checks against it.
tests/tools/tool.sh cargo-deny 0.19.0 --workspace --locked check --hide-inclusion-graph bans licenses sources "$@"

features() { cargo tree --quiet --workspace --edges "$1" --prefix none --format '{p} {f}' | sed 's/ (\*)//' | sort -u; }
twice=$(comm -23 <(features no-dev) <(features normal,build,dev))
[ -z "$twice" ] || fail "tests add features to these, which are then built twice; enable them in tests/workspace-hack: $twice"

# deny.toml cannot tell a crate from its tests, or restrict a single user of a third-party crate.
forbid() {
  local direct
  direct=$(cargo tree --quiet --locked --package "$1" --edges normal --depth 1 --prefix none --format '{p}')
  if grep -E "^($2) " <<<"$direct"; then fail "$1 may not depend on these"; fi
}
forbid controller-core 'tokio|kube|hyper|nix'
forbid cli controller-core
forbid ovn-syntax ovsdb

# Nor can it allow a crate that has no wrapper.
for program in controller daemon; do
  users=$(cargo tree --quiet --locked --workspace --invert "$program" --edges normal --depth 1 --prefix none | tail -n +2)
  [ -z "$users" ] || fail "no crate may depend on the program $program: $users"
done
echo "check-deps: fine"
