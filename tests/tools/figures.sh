#!/usr/bin/env bash
# Runs a benchmark and puts the Markdown tables that it prints into the page that has the lines <!-- NAME --> and
# <!-- /NAME -->, between them. If the benchmark fails, the page stays as it was.
# usage: figures.sh NAME COMMAND...
set -euo pipefail
cd "$(dirname "$0")/../.."
name=$1
page=$(grep -lx "<!-- $name -->" docs/reference/performance.md tests/bench/README.md) ||
  { echo "figures: no page has a section $name" >&2; exit 1; }
output=$(mktemp)
trap 'rm -f "$output"' EXIT

"${@:2}" | tee "$output"
grep -q '^|' "$output" || { echo "figures: the benchmark printed no table" >&2; exit 1; }
{ echo; grep -E '^(\||$)' "$output"; echo; } | cat -s |
  sed -i -e "/^<!-- $name -->/r /dev/stdin" -e "/^<!-- $name -->/,/^<!-- \/$name -->/{//!d}" "$page"
