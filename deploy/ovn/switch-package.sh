#!/usr/bin/env bash
# Makes the Debian package of the pinned Open vSwitch, for an OVN that comes without one. It runs in the image build.
# usage: switch-package.sh FOLDER-WITH-PINNED-FILES OUTPUT
set -euo pipefail
input=$1 output=$2
# shellcheck source=deploy/ovn/compile.sh
. "$(dirname "$0")/compile.sh"

install_tools
unpack_ovs "$input/source"
package_ovs
rm -rf /ovs /var/cache/apt/archives/*.deb /var/lib/apt/lists/*
