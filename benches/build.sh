#!/bin/sh
# Builds the programs for a benchmark.
#
#   benches/build.sh           in target/dist, as packages have them: for published figures
#   benches/build.sh release   in target/release, as ./run.sh does: to compare an edit within minutes
set -eu
cd "$(dirname "$0")/.."
. tools/build-packages.sh
require Rust Node.js

# shellcheck disable=SC2086 # one word per package
install_packages $BUILD_PACKAGES
build_console
with_progress build_programs_with "${1:-dist}"
