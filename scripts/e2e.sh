#!/usr/bin/env bash
# Brings up a lab of its own, runs the end-to-end tests on it, and ends it.
# usage: e2e.sh LAB-PROGRAM LAB-NAME [SUITE [TEST...]]
#
# SUITE is network or netpol for Kubernetes' tests, services or networking for those
# that run without kube-proxy, cyclonus1, cyclonus2, anp or cnp for the policy suites,
# or the lab's family for Weir's own: ipv4, ipv6 or dual (the default).
# A TEST is a module of tests/e2e/tests, or MODULE::PREFIX for some of its tests; by default all are run.
#
# On failure the logs of everything are collected below target/e2e-logs. With
# KEEP=1 the cluster stays for a look around.
set -euo pipefail
cd "$(dirname "$0")/.."
lab=$1 name=$2 suite=${3:-dual}
filters=()
for test in "${@:4}"; do
  [[ $test == *::* ]] || test+=::
  filters+=("$test")
done

output=$(mktemp)

finish() {
  status=$?
  if [ $status != 0 ]; then
    "$lab" --name "$name" collect target/e2e-logs || true
    # Repeated, because they may be thousands of lines up.
    grep -aE -A2 '(^|\.\.\. )Error: |panicked at' "$output" | cut -c1-1000 >&2 || true
    echo "e2e: failed; logs are in target/e2e-logs" >&2
  fi
  rm -f "$output"
  if [ "${KEEP:-0}" = 0 ]; then "$lab" --name "$name" down; fi
  exit $status
}
trap finish EXIT

if [[ $suite =~ ^(network|netpol|cyclonus[12]|anp|cnp)$ ]]; then
  "$lab" --name "$name" demo --nodes 2
  "$lab" --name "$name" conformance --suite "$suite"
elif [[ $suite == services || $suite == networking ]]; then
  # One spec of Services needs three nodes.
  "$lab" --name "$name" demo --nodes 3 --kube-proxy none
  "$lab" --name "$name" conformance --suite "$suite"
else
  "$lab" --name "$name" demo --nodes 2 --family "$suite"
  cargo build -q -p e2e --bins
  WEIR_E2E_LAB=$name cargo test -p e2e --no-fail-fast -- --test-threads=1 --nocapture "${filters[@]}" 2>&1 | tee "$output"
fi
