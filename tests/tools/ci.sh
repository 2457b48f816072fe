#!/usr/bin/env bash
# Runs `make test`, the end-to-end tests of the other features on the same lab, the main ones again on the kernel's
# datapath, and then the lints and doctests.
# usage: ci.sh LAB-PROGRAM LAB-NAME
set -euo pipefail
cd "$(dirname "$0")/../.."
lab=$1 name=$2

# The lab's image has GoBGP only if that is built first.
tests/tools/stages.sh ui-tools tools
trap '"$lab" --name "$name" down' EXIT
make --no-print-directory test KEEP=1

status=0
echo "== end-to-end tests of the other features"
WEIR_E2E_LAB=$name tests/tools/e2e-tests.sh @ci || status=$?

# A lab with the kernel's datapath needs no second run, and User-Mode Linux needs x86-64.
stages=(lint doctests)
if [[ $(uname -m) == x86_64 && $("$lab" --name "$name" status) != *"datapath system"* ]]; then
  stages=(test-uml "${stages[@]}")
fi
"$lab" --name "$name" down

tests/tools/stages.sh --keep-going "${stages[@]}" || status=$?
tests/tools/build-cache.sh save
printf '== %4d s  all of CI\n' $SECONDS
exit $status
