#!/bin/sh
# Builds Buckets and starts one node on four local directories below ./data, coded 2+2.
#
#   ./run.sh                         listens on 127.0.0.1:9000
#   ./run.sh --listen :9000          further flags go to bucketsd (see bucketsd --help)
#   BUCKETS_DATA=/srv/buckets ./run.sh
#
# Needs Rust 1.100, Node.js 26, 4 GB of memory and, for build packages that are missing, root or sudo. Ctrl-C drains, flushes and stops.
set -eu
cd "$(dirname "$0")"
. tools/build-packages.sh
require Rust Node.js

# The compiler needs up to 3 GiB. Without this check, the kernel would end it after several minutes, with no explanation.
memory=$(memory_with_swap_mib)
if [ "$memory" -lt 3400 ] && [ ! -e "${CARGO_TARGET_DIR:-target}/release/bucketsd" ]; then
    die "building Buckets needs 4 GB of memory, and this machine or container has $memory MiB. Add memory, or build a" \
        "package on another machine (docs/reference/install.md): the server itself runs in 256 MiB"
fi

# shellcheck disable=SC2086 # one word per package
install_packages $BUILD_PACKAGES

say "1 of 2: building the web console"
build_console >&2 || die "the web console could not be built"
say "2 of 2: building the programs (the first time, about 25 minutes on two cores)"
with_progress build_programs_with release "" tools/quick-build.toml

# io_uring pins memory. bucketsd raises the soft limits itself, but only root may raise this hard one.
ulimit -l unlimited 2>/dev/null || true

data="${BUCKETS_DATA:-./data}"
say "starting the server, with four folders in $data as its disks (Ctrl-C stops it)"
# exec: the signal reaches the daemon, and its exit status is this script's.
exec "${CARGO_TARGET_DIR:-target}/release/bucketsd" --dev "$data" "$@"
