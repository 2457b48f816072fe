#!/usr/bin/env bash
# Compiles User-Mode Linux from Debian's source package. FOLDER gets `linux`, and in `modules` the list of what is built in.
# usage: build.sh PACKAGE FOLDER
set -euo pipefail
package=$1 folder=$2
recipe=$(realpath "$(dirname "$0")")
export ARCH=um

mkdir -p "$folder/source"
cd "$folder/source"
dpkg-deb --fsys-tarfile "$package" | tar --extract --to-stdout --wildcards './usr/src/linux-source-*.tar.xz' |
  tar --extract --xz --strip-components=1
patch --quiet --strip=1 <"$recipe/kernel.patch"

make --silent defconfig
mapfile -t options < <(grep -v '^#' "$recipe/options.txt" | xargs printf 'CONFIG_%s=y\n')
printf '%s\n' "${options[@]}" CONFIG_NR_CPUS=8 >>.config
make --silent olddefconfig 2>/dev/null
if printf '%s\n' "${options[@]}" | grep -vxFf .config; then
  echo "the kernel's configuration lacks these options" >&2
  exit 1
fi

make --silent --jobs="$(nproc)" linux
strip -o ../linux linux

release=$(<include/config/kernel.release)
mkdir -p "../lib/modules/$release"
cp modules.builtin modules.builtin.modinfo "../lib/modules/$release"
touch "../lib/modules/$release/modules.order"
depmod --basedir .. "$release"

cd ..
mv lib/modules .
rm -r source lib
