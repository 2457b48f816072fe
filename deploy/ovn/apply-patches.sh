#!/usr/bin/env bash
# Applies the files in patches/ to OVN's source, and prints their names. A patch that does not apply is an error.
# usage: apply-patches.sh OVN-SOURCE OVS-SOURCE
#
# A patch's `Since` header names the first release of OVN or OVS that needs it. OVN_SKIP_PATCHES lists patches to leave
# out, separated by commas.
set -euo pipefail
patches=$(dirname "$0")/patches
declare -A sources=([ovn]=$1 [ovs]=$2)
read -ra skipped < <(tr , ' ' <<<"${OVN_SKIP_PATCHES:-}")

fail() { echo "$*" >&2; exit 1; }

for name in "${skipped[@]}"; do
  [ -e "$patches/$name.patch" ] || fail "OVN_SKIP_PATCHES: deploy/ovn/patches has no $name.patch"
done

for file in "$patches"/*.patch; do
  name=$(basename "$file" .patch)
  read -r project since < <(sed -n 's/^Since: //p' "$file") || fail "the patch $name has no Since header"
  version=$(sed -n 's/^AC_INIT([^,]*, *\[\?\([0-9.]*\).*/\1/p' "${sources[$project]}/configure.ac")
  [ -n "$version" ] || fail "failed to read the version of $project from its configure.ac"

  if [[ " ${skipped[*]} " == *" $name "* ]]; then
    echo "leaving out the patch $name: OVN_SKIP_PATCHES names it" >&2
  elif dpkg --compare-versions "$version" lt "$since"; then
    echo "leaving out the patch $name: $project $version is older than $since" >&2
  elif patch --forward --batch --fuzz=0 --strip=1 --directory="${sources[ovn]}" <"$file" >&2; then
    echo "$name"
  else
    fail "the patch $name does not apply to this OVN. Adapt it in deploy/ovn/patches," \
      "or add it to OVN_SKIP_PATCHES if this OVN does not need it."
  fi
done
