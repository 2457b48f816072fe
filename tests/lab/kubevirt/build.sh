#!/bin/bash
# Compiles KubeVirt's programs into a folder, and copies the files of its source that the lab needs.
# Runs in the Go module that pins it.
#
#   build.sh FOLDER
set -euo pipefail
out=$1
export CGO_ENABLED=1 CGO_CFLAGS=-O0 GOTOOLCHAIN=local GOFLAGS=-mod=readonly

go mod download kubevirt.io/kubevirt
read -r version source < <(go list -m -f '{{.Version}} {{.Dir}}' kubevirt.io/kubevirt)
mkdir -p "$out/bin"

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cp -r --no-preserve=mode . "$copy/module"
cp -r --no-preserve=mode "$source" "$copy/kubevirt"
cd "$copy/module"
go mod edit -replace kubevirt.io/kubevirt=../kubevirt
# A variable in this file uses those of later files through an interface. Go 1.26 leaves them nil, unless it comes last.
mv ../kubevirt/pkg/monitoring/metrics/virt-handler/domainstats/{,z_}collector.go
# Some kernels have no dummy links. This one only holds the pod's addresses and stays down, as an empty bridge can.
sed -i 's/nmstate.TypeDummy/nmstate.TypeBridge/' ../kubevirt/pkg/network/setup/netpod/netpod.go

# Without optimization, it compiles faster. With libvirt_dlopen, it needs no headers of libvirt.
go build -trimpath -buildvcs=false -tags libvirt_dlopen -gcflags 'all=-N -l' -o "$out/bin" \
    -ldflags "-s -w -X kubevirt.io/client-go/version.gitVersion=$version" \
    kubevirt.io/kubevirt/cmd/virt-{api,chroot,controller,handler,launcher,launcher-monitor,operator}
cc -static -o "$out/bin/container-disk" "$source/cmd/container-disk-v2alpha/main.c"
install "$source/cmd/virt-launcher/node-labeller/node-labeller.sh" "$out/bin"
install -m 644 "$source"/cmd/virt-launcher/{qemu,virtqemud}.conf "$out"
cat "$source"/manifests/generated/{kv-resource.yaml,kubevirt-priority-class.yaml,rbac-operator.authorization.k8s.yaml.in} |
    sed 's/{{.Namespace}}/kubevirt/' > "$out/definitions.yaml"
