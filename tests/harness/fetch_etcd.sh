#!/bin/sh
# Unpacks etcd 3.5, the reference of tests and benchmarks, from Debian sid: fetch_etcd.sh DIRECTORY
#
# Needs a Debian whose package lists are present, but not root. Nothing is installed, and apt's own
# settings stay as they are. The programs end up in DIRECTORY.
set -eu
mkdir -p "$1" && target=$(cd "$1" && pwd)
scratch=$(mktemp -d) && trap 'rm -rf "$scratch"' EXIT && chmod 755 "$scratch" && cd "$scratch"

mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | head -n 1)
[ -n "$mirror" ] || { echo "apt knows no Debian mirror: run apt-get update first" >&2; exit 1; }
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror sid main" >sources.list
mkdir -p lists/partial cache/archives/partial
sid() {
    apt-get -qq -o "Dir::Etc::SourceList=$scratch/sources.list" -o Dir::Etc::SourceParts=/dev/null \
        -o "Dir::State::Lists=$scratch/lists" -o "Dir::Cache=$scratch/cache" \
        -o Acquire::Languages=none -o Acquire::Retries=1 -o "APT::Sandbox::User=$(id -un)" "$@"
}
sid update
sid download etcd-server etcd-client
for package in *.deb; do dpkg-deb --extract "$package" root; done

# Most comparisons start etcd with --enable-v2, which 3.6 no longer has.
version=$(root/usr/bin/etcd --version | head -n 1)
case $version in
*" 3.5."*) cp root/usr/bin/etcd root/usr/bin/etcdctl root/usr/bin/etcdutl "$target" ;;
*) echo "Debian sid has $version, but the reference must be a 3.5" >&2; exit 1 ;;
esac
echo "$version is in $1"
