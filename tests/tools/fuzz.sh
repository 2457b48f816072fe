#!/bin/bash
# Runs the OVSDB and ovn-syntax fuzzers in parallel for FUZZ_SECONDS. Findings go to CRATE/fuzz/artifacts; the
# committed corpus is not modified.
set -euo pipefail
cd "$(dirname "$0")/../.."
seconds=${FUZZ_SECONDS:-3600}
sanitizer=${FUZZ_SANITIZER:-address}
command -v cargo-fuzz >/dev/null || cargo install --locked cargo-fuzz
folders=(ovsdb/fuzz controller/ovn-syntax/fuzz)
for folder in "${folders[@]}"; do
  (cd "$folder" && cargo +nightly fuzz build --fuzz-dir . --sanitizer "$sanitizer")
done
declare -A running
for folder in "${folders[@]}"; do
  for source in "$folder"/fuzz_targets/*.rs; do
    target=$(basename "$source" .rs)
    log=$folder/findings/$target.log
    mkdir -p "$folder/findings/$target" "$folder/artifacts/$target"
    (cd "$folder" && exec cargo +nightly fuzz run --fuzz-dir . --sanitizer "$sanitizer" "$target" \
      "findings/$target" "corpus/$target" -- -max_total_time="$seconds" -print_final_stats=1) >"$log" 2>&1 &
    running[$log]=$!
  done
done
failed=0
for log in "${!running[@]}"; do
  if wait "${running[$log]}"; then verdict=clean; else verdict=FAILED; failed=1; fi
  runs=$(sed -n 's/^stat::number_of_executed_units: *//p' "$log")
  coverage=$(grep -o 'cov: [0-9]* ft: [0-9]*' "$log" | tail -n 1) || true
  echo "$(basename "$log" .log): $verdict after ${runs:-?} runs, ${coverage:-no coverage} ($log)"
done
exit $failed
