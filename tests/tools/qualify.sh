#!/usr/bin/env bash
# Runs the parts that have not passed on the present sources, and records each result in tests/qualification.md.
# usage: qualify.sh "ALL PARTS" ["SELECTED PARTS"]
#
# A part is a target of make. Selected parts run even if they have passed. With RESUME=1, the end-to-end tests that
# passed in a part's log do not run again, and its row keeps the earlier commits.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
read -ra all <<<"$1"
read -ra selected <<<"${2:-}"
page=tests/qualification.md
sources=(-- . ':!*.md')

fail() { echo "qualify: $*" >&2; exit 2; }
[ -z "$(git status --porcelain "${sources[@]}")" ] || fail "commit your changes first"
for part in "${selected[@]}"; do
  [[ " ${all[*]} " == *" $part "* ]] || fail "there is no part $part; choose from ${all[*]}"
done
commit=$(git rev-parse --short=8 HEAD)

row() { grep -F "| \`$1\` |" $page || echo "| \`$1\` | not run | | | |"; }

has_passed() {
  local result tested
  IFS='|' read -r _ _ result tested _ <<<"$(row "$1" | tr -d ' `')"
  [ "$result" = passed ] && git diff --quiet "$tested" HEAD "${sources[@]}" 2>/dev/null
}

# Rewrites the table with a new row for one part.
record() {
  local part table
  table=$(for part in "${all[@]}"; do if [ "$part" = "$1" ]; then echo "$2"; else row "$part"; fi; done)
  sed -i '/^| `/d' $page
  echo "$table" >>$page
}

mkdir -p target/qualify
status=0
parts=("${selected[@]}")
[ ${#parts[@]} != 0 ] || parts=("${all[@]}")
for part in "${parts[@]}"; do
  if [ ${#selected[@]} = 0 ] && has_passed "$part"; then continue; fi
  log=target/qualify/$part.log
  commits=\`$commit\` minutes=0
  if [ "${RESUME:-0}" = 1 ]; then
    [ -e "$log" ] || fail "$part has no log to resume from"
    IFS='|' read -r _ _ _ earlier _ minutes _ <<<"$(row "$part" | sed 's/ *| */|/g')"
    commits="${earlier:+$earlier, }$commits"
    export PASSED_IN=$PWD/$log
  else
    : >"$log"
  fi

  echo "== $part, logged to $log"
  start=$SECONDS result=passed
  make --no-print-directory "$part" >>"$log" 2>&1 || { status=1 result=failed; }
  record "$part" "| \`$part\` | $result | $commits | $(date -u +%F) | $((minutes + (SECONDS - start + 59) / 60)) |"
  echo "== $part $result"
done
exit $status
