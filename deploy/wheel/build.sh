#!/bin/sh
# Packs the programs of an unpacked tarball as a Python wheel. deploy/release.sh calls this.
#
#   deploy/wheel/build.sh UNPACKED_TARBALL VERSION OUT_FOLDER
#
# The wheel holds no Python code: pip copies the programs into the folder `bin` of its environment. Needs python3-wheel and binutils.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
# shellcheck source=tools/build-packages.sh
. "$here/../../tools/build-packages.sh"
# shellcheck source=deploy/architectures.sh
. "$here/../architectures.sh"

[ $# -eq 3 ] || die "usage: $0 UNPACKED_TARBALL VERSION OUT_FOLDER"
program="$1/bin/bucketsd"
# In Python's scheme of versions, `.dev` marks a build from before the release.
version="$(echo "$2" | sed 's/-git/.dev/; s/-rc\.\{0,1\}/rc/')"
case "$version" in *-*) die "the version $2 has no form that pip accepts" ;; esac
# With this tag, pip refuses the wheel on a machine whose C library is too old.
platform="manylinux_$(glibc_needed_by "$program" | tr . _)_$(cpu_of "$(architecture_of "$program")")"
umask 022
root="$(mktemp -d)"
trap 'rm -rf "$root"' EXIT
scripts="$root/bucketsd-$version.data/scripts"
about="$root/bucketsd-$version.dist-info"

install -D -m 0755 "$program" "$scripts/bucketsd"
for name in bucketsctl bucketsbench; do install -m 0755 "$here/other-name.sh" "$scripts/$name"; done
install -D -m 0644 -t "$about" "$1/LICENSE" "$1/NOTICES"
cat >"$about/METADATA" <<END
Metadata-Version: 2.1
Name: bucketsd
Version: $version
Summary: The programs of Buckets, an S3-compatible object store
License: Apache-2.0
Description-Content-Type: text/plain

This package installs the server bucketsd, the administration command bucketsctl and the load generator bucketsbench.
It has no Python API. Start a server with "bucketsd server FOLDER".
END
cat >"$about/WHEEL" <<END
Wheel-Version: 1.0
Generator: deploy/wheel/build.sh
Root-Is-Purelib: false
Tag: py3-none-$platform
END
# Debian's package python3-wheel belongs to Debian's Python. The wheel has no Python code, so it suits every version of Python.
/usr/bin/python3 -m wheel pack --dest-dir "$3" "$root" >&2
