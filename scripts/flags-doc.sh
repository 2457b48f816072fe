#!/usr/bin/env bash
# Prints docs/reference/flags.md from the --help output of both programs.
# usage: flags-doc.sh BIN-DIR
set -euo pipefail

cat <<'END'
# Flags

<!-- Generated from --help by `make generate`. Do not edit. -->

Both programs accept all flags of their Kube-OVN counterparts. Setting a flag that has no effect in Weir logs a warning.
Pass flags in the chart values `controller.extraArgs` and `agent.extraArgs`; see [installing](../start/install.md).
END

for program in kube-ovn-controller kube-ovn-daemon; do
  printf '\n## %s\n' "$program"
  "$1/$program" --help | awk '
    function row(  value) {
      if (flag != "" && flag != "--help" && flag != "--version") {
        if (match(text, / \[default: [^]]*\]/)) {
          value = substr(text, RSTART + 11, RLENGTH - 12)
          text = substr(text, 1, RSTART - 1) substr(text, RSTART + RLENGTH)
        }
        value = (value == "" || value == "\"\"") ? "" : "`" value "`"
        gsub(/\|/, "\\|", text)
        if (heading != "" && heading != "Options") printf "\n### %s\n", heading
        if (heading != "") print "\n| flag | default | meaning |\n|---|---|---|"
        printf "| `%s` | %s |%s |\n", flag, value, text
        heading = ""
      }
      flag = text = ""
    }
    footer { print; next }
    /^[A-Z][^.]*:$/ { row(); heading = substr($0, 1, length($0) - 1); options = 1; next }
    !options || /^ *$/ { next }
    /^(  -., |      )--/ {
      row()
      match($0, /--[A-Za-z0-9_-]+/)
      flag = substr($0, RSTART, RLENGTH)
      rest = substr($0, RSTART)
      if (match(rest, /  +/)) text = " " substr(rest, RSTART + RLENGTH)
      next
    }
    /^ / { sub(/^ +/, ""); text = text " " $0; next }
    { row(); footer = 1; print "\n" $0 }
    END { row() }'
done
