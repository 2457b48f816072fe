#!/usr/bin/env bash
# Makes each target in turn and prints their times. With --keep-going, a failure does not stop the rest.
set -uo pipefail
keep_going=false status=0 summary=
if [ "$1" = --keep-going ]; then keep_going=true && shift; fi

for target; do
  start=$SECONDS result=passed
  make --no-print-directory "$target" || { status=$? result=FAILED; }
  summary+=$(printf '\n== %4d s  %s %s' $((SECONDS - start)) "$target" $result)
  [ $status = 0 ] || $keep_going || break
done
printf '%s\n== %4d s  in all\n' "$summary" $SECONDS
exit $status
