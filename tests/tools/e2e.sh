#!/usr/bin/env bash
# Brings up a lab of its own, runs the end-to-end tests on it, and ends it.
# usage: e2e.sh LAB-PROGRAM LAB-NAME [SUITE [TEST...]]
#
# SUITE is network or netpol for Kubernetes' tests, services, affinity or networking for those
# that run without kube-proxy, cyclonus1, cyclonus2, anp or cnp for the policy suites,
# or the lab's family for Weir's own: ipv4, ipv6 or dual (the default).
# Each TEST is an argument of e2e-tests.sh.
#
# KUBE_PROXY gives kube-proxy's mode for the outside suites that run with it.
#
# On failure the logs of everything are collected below target/e2e-logs. With
# KEEP=1 the cluster stays for a look around.
set -euo pipefail
cd "$(dirname "$0")/../.."
lab=$1 name=$2 suite=${3:-dual}
export WEIR_LAB_PROFILE=${WEIR_LAB_PROFILE:-test}

finish() {
  status=$?
  if [ $status != 0 ]; then
    "$lab" --name "$name" collect target/e2e-logs || true
    echo "e2e: failed; logs are in target/e2e-logs" >&2
  fi
  if [ "${KEEP:-0}" = 0 ]; then "$lab" --name "$name" down; fi
  exit $status
}
trap finish EXIT

if [[ $suite =~ ^(network|netpol|cyclonus[12]|anp|cnp)$ ]]; then
  "$lab" --name "$name" demo --nodes 2 --kube-proxy "${KUBE_PROXY:-iptables}"
  "$lab" --name "$name" conformance --suite "$suite"
elif [[ $suite == affinity ]]; then
  "$lab" --name "$name" demo --nodes 2 --kube-proxy none
  "$lab" --name "$name" conformance --focus 'session affinity timeout work for service with type clusterIP'
elif [[ $suite == services || $suite == networking ]]; then
  # One spec of Services needs three nodes.
  "$lab" --name "$name" demo --nodes 3 --kube-proxy none
  "$lab" --name "$name" conformance --suite "$suite"
else
  "$lab" --name "$name" demo --nodes 2 --family "$suite"
  WEIR_E2E_LAB=$name tests/tools/e2e-tests.sh "${@:4}"
fi
