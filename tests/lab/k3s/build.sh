#!/usr/bin/env bash
# Builds k3s and its containerd shim from a downloaded Go module.
# usage: build.sh SOURCE VERSION FOLDER
set -euo pipefail
source=$1 version=$2 folder=$3

mkdir -p "$folder"
cp -r --no-preserve=mode "$source" "$folder/source"
cd "$folder/source"

# Traefik's chart is not part of the module.
cp -r manifests/* pkg/deploy/embed/
rm pkg/deploy/embed/traefik.yaml

flags="-s -w -X github.com/k3s-io/k3s/pkg/version.Version=$version -X github.com/k3s-io/k3s/pkg/version.UpstreamGolang=$(go env GOVERSION)"
for package in k8s.io/client-go/pkg k8s.io/component-base; do
  flags+=" -X $package/version.gitVersion=$version"
done

GOTOOLCHAIN=local CGO_ENABLED=1 CGO_CFLAGS=-O0 GOGC=400 go build -trimpath -buildvcs=false '-gcflags=all=-l -dwarf=false' \
  -tags 'ctrd netcgo osusergo providerless urfave_cli_no_docs sqlite_omit_load_extension' -ldflags "$flags" -o .. \
  ./cmd/server github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2

cd ..
rm -rf source
mv server k3s
