#!/usr/bin/env bash
# Installs what cargo needs on a fresh Debian 12 machine, and with the argument `lint`, the linters. That takes root only
# if something is missing. With `lab` or `bench`, it also checks for root and Go. The `lab` program installs the rest on demand.
set -euo pipefail

missing=()
command -v cc >/dev/null || missing+=(gcc libc6-dev)
command -v git >/dev/null || missing+=(git)
[ "${1:-}" != lint ] || command -v shellcheck >/dev/null || missing+=(shellcheck)
command -v python3 >/dev/null || missing+=(python3-minimal)
[ -e /etc/ssl/certs/ca-certificates.crt ] || missing+=(ca-certificates)
[ "${1:-}" != bench ] || dpkg --status libjemalloc2 &>/dev/null || missing+=(libjemalloc2)
if [ ${#missing[@]} -gt 0 ]; then
  [ "$(id -u)" = 0 ] || { echo "bootstrap: install these packages first: ${missing[*]}" >&2; exit 1; }
  echo "bootstrap: installing ${missing[*]}"
  export DEBIAN_FRONTEND=noninteractive
  apt-get update -qq
  apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
fi

for_lab=
[[ ${1:-} != @(lab|bench) ]] || for_lab=yes
for tool in cargo ${for_lab:+go}; do
  if ! command -v "$tool" >/dev/null; then
    echo "bootstrap: $tool is not on the PATH; install it first (Rust by rustup, Go from its archive)" >&2
    exit 1
  fi
done
if [ -n "$for_lab" ] && [ "$(id -u)" != 0 ]; then
  echo "bootstrap: Weir's lab makes network namespaces and mounts: run as root" >&2
  exit 1
fi
[ "${1:-}" = lint ] || exit 0
if ! command -v npm >/dev/null; then
  echo "bootstrap: the linters of the web page need Node.js 26 and npm on the PATH; Debian 12's are too old" >&2
  exit 1
fi
for component in fmt clippy; do
  cargo "$component" --version >/dev/null 2>&1 || rustup component add "${component/fmt/rustfmt}"
done
