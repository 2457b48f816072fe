#!/usr/bin/env bash
# Runs tests that create their own labs, one at a time.
# usage: lifecycle.sh [OPTION OF NEXTEST]... PREFIX
#
# PASSED_IN names the log of an earlier run, whose passed tests are left out.
set -euo pipefail

resume=()
if [ -n "${PASSED_IN:-}" ]; then
  mapfile -t skips < <(awk '$1 == "PASS" && $(NF - 1) == "e2e::lifecycle" { print "--skip"; print $NF }' "$PASSED_IN")
  resume=(--no-tests=pass -- "${skips[@]}")
fi
exec "$(dirname "$0")/nextest.sh" run --workspace --profile lab --test lifecycle --no-capture "$@" "${resume[@]}"
