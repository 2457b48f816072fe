#!/usr/bin/env bash
# Installs what cargo needs on a fresh Debian 12 machine: a C compiler, git and the linters. That takes root only if
# one is missing. With the argument `lab` or `bench`, it also checks for root and Go. The `lab` program installs the rest on demand.
set -euo pipefail

missing=()
command -v cc >/dev/null || missing+=(gcc libc6-dev)
command -v git >/dev/null || missing+=(git)
command -v shellcheck >/dev/null || missing+=(shellcheck)
command -v npm >/dev/null || missing+=(nodejs npm)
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

for tool in cargo ${1:+go}; do
  if ! command -v "$tool" >/dev/null; then
    echo "bootstrap: $tool is not on the PATH; install it first (Rust by rustup, Go from your distribution or its archive)" >&2
    exit 1
  fi
done
if [ $# != 0 ] && [ "$(id -u)" != 0 ]; then
  echo "bootstrap: Weir's lab makes network namespaces and mounts: run as root" >&2
  exit 1
fi
for component in fmt clippy; do
  cargo "$component" --version >/dev/null 2>&1 || rustup component add "${component/fmt/rustfmt}"
done
