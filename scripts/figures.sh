#!/usr/bin/env bash
# Runs a benchmark and puts the Markdown tables that it prints into docs/reference/performance.md, between the lines
# <!-- NAME --> and <!-- /NAME -->. If the benchmark fails, the page stays as it was.
# usage: figures.sh NAME COMMAND...
set -euo pipefail
cd "$(dirname "$0")/.."
name=$1 page=docs/reference/performance.md
grep -qx "<!-- $name -->" $page || { echo "figures: $page has no section $name" >&2; exit 1; }
output=$(mktemp)
trap 'rm -f "$output"' EXIT

"${@:2}" | tee "$output"
grep -q '^|' "$output" || { echo "figures: the benchmark printed no table" >&2; exit 1; }
{ echo; grep -E '^(\||$)' "$output"; echo; } | cat -s |
  sed -i -e "/^<!-- $name -->/r /dev/stdin" -e "/^<!-- $name -->/,/^<!-- \/$name -->/{//!d}" $page
