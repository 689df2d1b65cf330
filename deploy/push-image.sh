#!/bin/sh
# Pushes the images of deploy/release.sh to a registry under one name, so that each machine pulls the image of its architecture.
#
#   deploy/push-image.sh FOLDER REGISTRY/NAME:TAG
#
# FOLDER has the files of one release, for both architectures. Needs buildah, and `buildah login` if the registry asks for it.
set -eu
# shellcheck source=tools/build-packages.sh
. "$(dirname "$0")/../tools/build-packages.sh"

[ $# -eq 2 ] || die "usage: $0 FOLDER REGISTRY/NAME:TAG"
name="$2"
cd "$1"
set -- buckets-*-linux-amd64.oci.tar buckets-*-linux-arm64.oci.tar
if [ $# -ne 2 ] || [ ! -f "$1" ] || [ ! -f "$2" ]; then die "$PWD must have exactly one image for amd64 and one for arm64"; fi
sha256sum --check --quiet --ignore-missing SHA256SUMS

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
# With a store of its own, which leaves the user's images alone.
own_buildah() { buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs "$@" >&2; }

own_buildah manifest create both
for archive; do own_buildah manifest add both "oci-archive:$PWD/$archive"; done
own_buildah manifest push --all both "docker://$name"
