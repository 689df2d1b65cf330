#!/bin/sh
# Builds the programs with profile-guided optimization.
#
#   deploy/build-optimized.sh
#
# It builds programs that count what they execute, runs benches/training.py with them, and builds them again with these counts. That takes twice
# as long as a plain build of the profile dist, and the machine must be able to run bucketsd. Prints the directory of the programs.
#
# Needs Rust 1.100, Node.js 26, Python 3.15 and, for packages that are missing, root or sudo.
set -eu
cd "$(dirname "$0")/.."
. tools/build-packages.sh
require Rust Node.js Python

# shellcheck disable=SC2086 # one word per package
install_packages $BUILD_PACKAGES curl
host="$(rustc --print host-tuple)"
mkdir -p "${CARGO_TARGET_DIR:-target}/optimized"
work="$(cd "${CARGO_TARGET_DIR:-target}/optimized" && pwd)"
programs="$work/$host/dist"

# Only the llvm-profdata of the compiler's LLVM can read the counts.
llvm="$(rustc --version --verbose | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')"
profdata="$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata"
if [ ! -x "$profdata" ]; then
    if command -v "llvm-profdata-$llvm" >/dev/null 2>&1 || ! rustup component add llvm-tools >&2; then
        install_packages "llvm-$llvm"
        profdata="llvm-profdata-$llvm"
    fi
fi

# With --target, the flag does not apply to build scripts. Its path may have a space, at which Cargo would split RUSTFLAGS.
build() (
    flags="$(for flag in ${RUSTFLAGS:-}; do printf '%s\037' "$flag"; done)"
    export CARGO_ENCODED_RUSTFLAGS="$flags$1" CARGO_TARGET_DIR="$work"
    build_programs_with dist "$host" >&2
)

say "building the web console"
build_console >&2 || die "the web console could not be built"

say "1 of 3: building programs that count what they execute"
build "-Cprofile-generate=$work/counts"

say "2 of 3: running them under load"
rm -rf "$work/counts" "$work"/*.profdata
benches/training.py "$programs" "$work" >&2
# Cargo only notices a new profile if it has a new name.
profile="$work/$(date +%s).profdata"
"$profdata" merge --output "$profile" "$work/counts"

say "3 of 3: building the optimized programs"
build "-Cprofile-use=$profile"
echo "$programs"
