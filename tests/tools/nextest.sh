#!/usr/bin/env bash
# Runs the version of cargo-nextest that its configuration names.
set -euo pipefail
root=$(dirname "$0")/../..
version=$(sed -n 's/^nextest-version = "\(.*\)"/\1/p' "$root/.config/nextest.toml")
# Labs then reuse the programs that were built for the tests.
export WEIR_LAB_PROFILE=${WEIR_LAB_PROFILE:-test}
exec "$root/tests/tools/tool.sh" cargo-nextest "$version" nextest "$@"
