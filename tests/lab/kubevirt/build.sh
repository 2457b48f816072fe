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
# Without optimization, it compiles faster. With libvirt_dlopen, it needs no headers of libvirt.
go build -trimpath -buildvcs=false -tags libvirt_dlopen -gcflags 'all=-N -l' -o "$out/bin" \
    -ldflags "-s -w -X kubevirt.io/client-go/version.gitVersion=$version" \
    kubevirt.io/kubevirt/cmd/virt-{api,chroot,controller,handler,launcher,launcher-monitor,operator}
cc -static -o "$out/bin/container-disk" "$source/cmd/container-disk-v2alpha/main.c"
install "$source/cmd/virt-launcher/node-labeller/node-labeller.sh" "$out/bin"
install -m 644 "$source"/cmd/virt-launcher/{qemu,virtqemud}.conf "$out"
cat "$source"/manifests/generated/{kv-resource.yaml,kubevirt-priority-class.yaml,rbac-operator.authorization.k8s.yaml.in} |
    sed 's/{{.Namespace}}/kubevirt/' > "$out/definitions.yaml"
