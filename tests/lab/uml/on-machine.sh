#!/bin/bash
# Stands in for a compiler or a package manager, and has the machine run it: `lab uml` has no network, and is slow
# at starting processes. The program's output comes when it has ended.
set -eu
request=$(mktemp -d "$WEIR_UML_JOB/requests/XXXXXX")

{
  export -p
  printf 'unset WEIR_UML_JOB CARGO GOMAXPROCS; PATH=%q; cd %q && exec' "${PATH//$WEIR_UML_JOB\/bin:/}" "$PWD"
  printf ' %q' "${0##*/}" "$@"
} >"$request/draft"
mv "$request/draft" "$request/run"

until [ -e "$request/status" ]; do sleep 0.1; done
# The overlay remembers that a file was missing.
[ "${0##*/}" = cargo ] || echo 2 >/proc/sys/vm/drop_caches

cat "$request/stdout"
cat "$request/stderr" >&2
status=$(<"$request/status")
rm -r "$request"
exit "$status"
