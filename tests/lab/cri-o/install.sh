#!/bin/bash
# Puts CRI-O and images into the files of a stopped node, which are the current directory.
#
#   install.sh SOURCE PROGRAMS ARCHIVE...
set -euo pipefail
source=$1 programs=$2
install "$programs/crio" "$(dirname "$0")/runc.sh" usr/local/bin
cc -o usr/local/bin/pinns "$source"/pinns/src/*.c

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
store="containers-storage:[overlay@$PWD/var/lib/containerd/cri-o+$work/run]"
for archive in "${@:3}"; do
    if name=$(tar -xOf "$archive" manifest.json 2> /dev/null | jq -r '.[0].RepoTags[0]'); then
        skopeo copy --quiet "docker-archive:$archive" "$store$name"
        continue
    fi
    layout=$(mktemp -d -p "$work")
    tar -xf "$archive" -C "$layout"
    # skopeo cannot select an image by containerd's annotation, so each gets an index of its own.
    mapfile -t indexes < <(jq -c '. + {manifests: (.manifests[] | [.])}' "$layout/index.json")
    for index in "${indexes[@]}"; do
        echo "$index" > "$layout/index.json"
        name=$(jq -r '.manifests[0].annotations."io.containerd.image.name"' <<< "$index")
        skopeo copy --quiet "oci:$layout" "$store$name"
    done
done
