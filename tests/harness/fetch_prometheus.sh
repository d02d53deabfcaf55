#!/bin/sh
# Unpacks Debian's Prometheus into the directory $1, without root and without starting a service.
# conda-forge's package is not used because it lacks promtool.
set -eu
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
(cd "$scratch" && apt-get -qq download prometheus && dpkg-deb --extract prometheus_*.deb files)
mkdir -p "$1"
cp "$scratch/files/usr/bin/prometheus" "$scratch/files/usr/bin/promtool" "$1"
