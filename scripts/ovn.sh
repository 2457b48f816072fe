#!/usr/bin/env bash
# Prints the folder with the files of another OVN, for deploy/ovn.Dockerfile.
# usage: ovn.sh SUITE | SUITE=VERSION | FOLDER
#
# The packages of a Debian suite are downloaded with the machine's apt, its keys and its settings. They are kept for
# a day, or for good if the version is given, since a suite drops a version when it gets a newer one.
set -euo pipefail
setting=$1
fail() { echo "OVN=$setting: $*" >&2; exit 1; }

if [[ $setting == */* ]]; then
  cd "$setting" || fail "no such folder"
  compgen -G 'ovn-common_*.deb' >/dev/null || { compgen -G 'ovn[-_]*.tar*' && compgen -G 'o*vs*[-_]*.tar*'; } >/dev/null ||
    fail "the folder needs OVN's .deb files, or the source archives ovn-*.tar.gz and ovs-*.tar.gz"
  if compgen -G '*.deb' >/dev/null; then
    for package in ovn-{common,central,host,ic,ic-db}; do
      compgen -G "${package}_*.deb" >/dev/null || fail "the folder lacks the package $package, which the image needs"
    done
  fi
  pwd
  exit
fi

[[ $setting =~ ^([a-z][a-z-]*)(=[0-9][0-9A-Za-z.+~:-]*)?$ ]] ||
  fail "expected a Debian suite such as sid or sid=26.03.1-1, or a folder such as ./ovn"
suite=${BASH_REMATCH[1]} version=${BASH_REMATCH[2]}
folder=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/ovn/${setting//[=:]/_}

download() {
  # shellcheck disable=SC2016 # apt expands it.
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
  [ -n "$mirror" ] || fail "apt knows no Debian mirror; run apt-get update, or give a folder with the packages"
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work/lists/partial" "$work/packages" "${folder%/*}"
  # Run as root, apt downloads as this user.
  [ $EUID != 0 ] || chown -R _apt "$work"
  echo "deb [target=Packages] $mirror $suite main" >"$work/sources.list"
  apt=(apt-get -qq -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=-
    -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work")
  "${apt[@]}" update --error-on=any || fail "failed to read the suite $suite from $mirror"
  (cd "$work/packages" && "${apt[@]}" download ovn-{common,central,host,ic,ic-db}"$version") || fail "failed to download OVN"
  cp -r "$work/packages" "$folder.$$"
  rm -rf "$folder"
  mv "$folder.$$" "$folder"
}

if [ ! -d "$folder" ] || [[ -z $version && -n $(find "$folder" -maxdepth 0 -mtime +0) ]]; then download >&2; fi
echo "$folder"
