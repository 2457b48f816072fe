#!/usr/bin/env bash
# Runs end-to-end tests on the lab WEIR_E2E_LAB, in a random order that SEED repeats.
# usage: e2e-tests.sh [@PART | MODULE | MODULE::PREFIX]...
#
# tests/e2e/plan.txt assigns tests to parts. Without arguments, all tests run. SLICE=2of6 runs the second of every
# six selected tests. PASSED_IN names the log of an earlier run, whose passed tests are left out.
set -euo pipefail
cd "$(dirname "$0")/../.."
seed=${SEED:-$RANDOM}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Cargo runs only here, so that another build does not hold up the tests with its lock.
tests/tools/nextest.sh list --workspace --test integration --list-type binaries-only --message-format json >"$work/binaries.json"
nextest() { tests/tools/nextest.sh "$1" --binaries-metadata "$work/binaries.json" --profile lab "${@:2}"; }

# Writes "MODE TEST" for each selected test.
nextest list --message-format oneline | awk -v seed="$seed" -v wanted="$*" -v slice="${SLICE:-1of1}" '
  BEGIN { srand(seed); count = split(wanted, want); split(slice, share, "of") }
  NR == FNR { if (NF && !/^#/) { prefix[++rows] = $1; mode[rows] = $2; $1 = $2 = ""; parts[rows] = $0 " " } next }
  {
    for (row = 1; row <= rows && index($2, prefix[row]) != 1; row++);
    if (mode[row] !~ /^(alone|queued|shared)$/ || parts[row] !~ / (test|ci|features|combined|faults) /) {
      print "e2e: tests/e2e/plan.txt has no valid line for " $2 >"/dev/stderr"; failed = 1
    }
    selected = !count
    for (i in want) {
      name = want[i] ~ /::/ ? want[i] : want[i] "::"
      if (want[i] ~ /^@/ ? index(parts[row], " " substr(want[i], 2) " ") : index($2, name) == 1) selected = used[i] = 1
    }
    if (selected && seen++ % share[2] == share[1] - 1) print rand(), mode[row], $2
  }
  END {
    for (i in want) if (!used[i]) { print "e2e: no test matches " want[i] >"/dev/stderr"; failed = 1 }
    exit failed
  }' tests/e2e/plan.txt - | sort -g | cut -d' ' -f2- >"$work/tests"

if [ -n "${PASSED_IN:-}" ]; then
  awk 'FILENAME == ARGV[1] { if ($1 == "PASS") passed[$NF]; next } !($2 in passed)' "$PASSED_IN" "$work/tests" >"$work/left"
  mv "$work/left" "$work/tests"
fi

echo "e2e: $(wc -l <"$work/tests") tests in the order of SEED=$seed"
# nextest cannot shuffle, but it starts tests by priority. The queue takes longest, so it starts first and gets room.
# A waiting test must fit beside the running one, or nextest starts nothing after it.
awk '
  BEGIN { print "[test-groups]\n\"@tool:order:queue\" = { max-threads = 2 }" }
  {
    printf "[[profile.default.overrides]]\nfilter = \"test(=%s)\"\n", $2
    if ($1 == "queued") printf "test-group = \"@tool:order:queue\"\nthreads-required = 2\n"
    printf "priority = %d\n", $1 == "queued" ? 100 - queued++ : 80 - NR % 180
  }' "$work/tests" >"$work/order.toml"

status=0
sed -i 's/^queued /shared /' "$work/tests"
mapfile -t modes < <(awk '!seen[$1]++ { print $1 }' "$work/tests")
for mode in "${modes[@]}"; do
  mapfile -t tests < <(sed -n "s/^$mode //p" "$work/tests")
  (
    # A queued test and two others keep two CPUs busy. More would finish no sooner, and only lengthen each wait.
    [ "$mode" = alone ] || export WEIR_E2E_SHARED=1 NEXTEST_TEST_THREADS=4
    nextest run --tool-config-file "order:$work/order.toml" -- --exact "${tests[@]}"
  ) || status=$?
done
[ $status = 0 ] || echo "e2e: SEED=$seed repeats this order" >&2
exit $status
