#!/usr/bin/env bash
# Runs `make test`, and then the remaining checks of CI. The lints use the CPU time that the lab leaves.
# usage: ci.sh LAB-PROGRAM LAB-NAME
set -euo pipefail
cd "$(dirname "$0")/.."
lab=$1 name=$2

# The lab's image has GoBGP only if that is built first.
scripts/stages.sh ui-tools tools
trap '"$lab" --name "$name" down' EXIT
make --no-print-directory test KEEP=1
scripts/stages.sh doctests

chrt --idle 0 scripts/stages.sh lint >target/lint.log 2>&1 &
lints=$!

status=0
echo "== end-to-end tests of the other features"
WEIR_E2E_LAB=$name scripts/e2e-tests.sh @ci || status=$?
wait $lints || status=$?
cat target/lint.log

scripts/dependency-cache.sh save
printf '== %4d s  all of CI\n' $SECONDS
exit $status
