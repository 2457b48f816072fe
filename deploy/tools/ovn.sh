#!/usr/bin/env bash
# Prints the folder with the files of an OVN, for deploy/ovn/packages.sh. It prints nothing for the base image's own.
# usage: ovn.sh "" | RELEASE | stable | SUITE | SUITE=VERSION | FOLDER
#
# The empty setting selects the files of deploy/ovn/pinned.txt. They come from a Debian mirror, or else from Debian's
# snapshot archive. WEIR_DEBIAN_MIRROR and WEIR_DEBIAN_SNAPSHOT replace these two addresses.
#
# The packages of a release or a suite are downloaded with the machine's apt and its settings. They are kept for
# a day, or for good if the version is given, since a suite drops a version when it gets a newer one.
# From OVN 25.09 on, source/ also gets the sources from which ovn-northd and ovn-controller are corrected.
#
# The exit status is 3 if the pinned files or the release cannot be had.
set -euo pipefail
setting=${1:-}
pins=$(dirname "$0")/../ovn/pinned.txt
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/ovn
# The base image has no certificates for HTTPS. The checksums protect the files.
snapshot=${WEIR_DEBIAN_SNAPSHOT:-http://snapshot.debian.org}

fail() { echo "OVN=$setting: $*" >&2; exit 1; }
unavailable() { echo "$*; set OVN to stable, another release or a folder" >&2; exit 3; }

check_folder() {
  cd "$setting" || fail "no such folder"
  compgen -G 'ovn-common_*.deb' >/dev/null || { compgen -G 'ovn[-_]*.tar*' && compgen -G 'o*vs*[-_]*.tar*'; } >/dev/null ||
    fail "the folder needs OVN's .deb files, or the source archives ovn-*.tar.gz and ovs-*.tar.gz"
  if compgen -G '*.deb' >/dev/null; then
    for package in ovn-{common,central,host,ic,ic-db}; do
      compgen -G "${package}_*.deb" >/dev/null || fail "the folder lacks the package $package, which the image needs"
    done
  fi
}

apt_mirror() {
  # shellcheck disable=SC2016 # apt expands it.
  apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p
}

# Sets `work` to a temporary folder, and `mirror` to a Debian mirror if one is known.
prepare_download() {
  mirror=${WEIR_DEBIAN_MIRROR:-$(apt_mirror)}
  if [[ -z $mirror && $EUID == 0 ]]; then
    apt-get update -qq || true
    mirror=$(apt_mirror)
  fi

  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work/lists/partial" "$work/packages/source" "$cache"
  # Run as root, apt downloads as this user.
  [ $EUID != 0 ] || chown -R _apt "$work"
}

keep_download() {
  cp -r "$work/packages" "$folder.$$"
  rm -rf "$folder"
  mv "$folder.$$" "$folder"
}

# Prints the pins for this architecture, each followed by the file's path in the folder.
pinned_files() {
  awk -v architecture="$architecture" '$1 == architecture || $1 == "source" {
    name = $2
    sub(/.*\//, "", name)
    print $2, $3, $4, ($1 == "source" ? "source/" : "") name
  }' "$pins"
}

has_pinned_files() {
  [ -d "$folder" ] && pinned_files | awk '{ print $2 "  " $4 }' | (cd "$folder" && sha256sum --check --status)
}

download_pinned() {
  grep -q "^$architecture " "$pins" || unavailable "no OVN is pinned for $architecture"
  prepare_download

  while read -r path sha256 sha1 name; do
    for url in ${mirror:+"${mirror%/}/$path"} "${snapshot%/}/file/$sha1"; do
      # Unlike curl, it is in the base image, and it uses apt's proxy.
      if /usr/lib/apt/apt-helper -qq download-file "$url" "$work/file" "SHA256:$sha256" </dev/null; then
        mv "$work/file" "$work/packages/$name"
        continue 2
      fi
      rm -f "$work/file"
    done
    unavailable "failed to download ${path##*/} of the pinned OVN from Debian's mirror or its snapshot archive"
  done < <(pinned_files)

  keep_download
}

download_from_suites() {
  prepare_download
  [ -n "$mirror" ] || fail "apt knows no Debian mirror; run apt-get update, or set WEIR_DEBIAN_MIRROR"

  keys=signed-by=/usr/share/keyrings/debian-archive-keyring.gpg
  for suite in "${suites[@]}"; do
    echo "deb [target=Packages arch=$architecture $keys] $mirror $suite main"
    echo "deb-src [$keys] $mirror $suite main"
  done >"$work/sources.list"
  options=(-o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=-
    -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work" -o APT::Architecture="$architecture")
  apt=(apt-get -qq "${options[@]}")
  "${apt[@]}" update --error-on=any || fail "failed to read ${suites[*]} from $mirror"

  if [ -n "$release" ]; then
    # The newest version is listed first.
    version=$(apt-cache "${options[@]}" madison ovn-common | awk -v start="$release." 'index($3, start) == 1 && !n++ {print "=" $3}')
    [ -n "$version" ] || unavailable "Debian no longer offers OVN $release"
  fi
  (cd "$work/packages" && "${apt[@]}" download ovn-{common,central,host,ic,ic-db}"$version") || fail "failed to download OVN"

  found=$(dpkg-deb --field "$work"/packages/ovn-central_*.deb Version)
  if dpkg --compare-versions "$found" ge 25.09; then
    (cd "$work/packages/source" && "${apt[@]}" source --download-only "ovn-central=$found" && "${apt[@]}" download openvswitch-source) ||
      fail "failed to download the sources of OVN and Open vSwitch"
  fi

  keep_download
}

[ "$setting" != stable ] || exit 0
if [[ $setting == */* ]]; then
  check_folder
  pwd
  exit
fi

architecture=${WEIR_OVN_ARCHITECTURE:-$(dpkg --print-architecture)}
if [ -z "$setting" ]; then
  folder=$cache/pinned-$(pinned_files | sha256sum | cut -c-16)
  has_pinned_files || download_pinned >&2
  echo "$folder"
  exit
fi

release='' version=''
if [[ $setting =~ ^[0-9]{2}\.[0-9]{2}$ ]]; then
  release=$setting suites=(trixie-backports sid forky)
elif [[ $setting =~ ^([a-z][a-z-]*)(=[0-9][0-9A-Za-z.+~:-]*)?$ ]]; then
  suites=("${BASH_REMATCH[1]}") version=${BASH_REMATCH[2]}
else
  fail "expected a release such as 26.03, stable, a Debian suite such as sid or sid=26.03.1-1, or a folder such as ./ovn"
fi
folder=$cache/${setting//[=:]/_}${WEIR_OVN_ARCHITECTURE:+-$architecture}
if [ ! -d "$folder/source" ] || [[ -z $version && -n $(find "$folder" -maxdepth 0 -mtime +0) ]]; then download_from_suites >&2; fi
echo "$folder"
