#!/bin/bash
# Adds Cilium to the Debian root in the current directory, at the paths that its chart expects.
#
#   image.sh SOURCE PROGRAMS
set -euo pipefail
source=$1 programs=$2
install "$programs/daemon" usr/bin/cilium-agent
install "$programs/operator" usr/bin/cilium-operator-generic
install "$programs/cilium-dbg" usr/bin
install -D "$programs/cilium-cni" opt/cni/bin/cilium-cni
install "$source"/images/cilium/init-container.sh "$source"/plugins/cilium-cni/{install-plugin,cni-uninstall}.sh .
mkdir var/lib/cilium
cp -r --no-preserve=mode "$source/bpf" var/lib/cilium
