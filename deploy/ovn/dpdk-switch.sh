#!/usr/bin/env bash
# Compiles the pinned ovs-vswitchd with Debian's DPDK, and lists the packages of its libraries. It runs in the image build.
# usage: dpdk-switch.sh FOLDER-WITH-PINNED-FILES OUTPUT
set -euo pipefail
input=$1 output=$2
# shellcheck source=deploy/ovn/compile.sh
. "$(dirname "$0")/compile.sh"

install_tools
install_packages libdpdk-dev libnuma-dev libpcap-dev
unpack_ovs "$input/source"

cd /ovs
configure_source --disable-afxdp --with-dpdk=shared
generate_headers
make "$jobs" vswitchd/ovs-vswitchd

install --strip -D --target-directory="$output" vswitchd/ovs-vswitchd
libraries_of vswitchd/ovs-vswitchd >"$output/libraries"
