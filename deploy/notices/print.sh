#!/bin/sh
# Prints the licenses and notices of what others have written in the programs: crates, their libraries in C, and the console's packages.
#
# Needs Rust, and a console that is built. The first run builds cargo-about in the target folder.
set -eu
cd "$(dirname "$0")/../.."
# shellcheck source=tools/build-packages.sh
. tools/build-packages.sh

ABOUT_VERSION=0.9.3
tools="${CARGO_TARGET_DIR:-target}/cargo-tools"
of_console=tools/console/dist/notices.txt

# cargo-about reports one license for each crate. It leaves out NOTICE files, and the licenses of the code that a crate contains.
print_further_files() {
    cargo tree --locked --package buckets-programs --edges normal,no-proc-macro --prefix none |
        awk '{ print $1 "-" substr($2, 2) }' | LC_ALL=C sort -u >"$work/crates"
    cargo metadata --locked --format-version 1 | grep -o '"manifest_path":"[^"]*' | cut -d '"' -f 4 | sed 's,/Cargo.toml$,,' >"$work/folders"
    while read -r folder; do
        grep -qxF "${folder##*/}" "$work/crates" || continue
        (cd "$folder" && find . -type f \( -name 'NOTICE*' -o -path './*/LICENSE*' \)) | LC_ALL=C sort | while read -r file; do
            printf '\n======== %s/%s ========\n\n' "${folder##*/}" "${file#./}"
            cat "$folder/$file"
        done
    done <"$work/folders"
}

[ -s "$of_console" ] || die "$of_console is missing: run 'npm ci && npm run build' in tools/console"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
require Rust
install_crate cargo-about "$ABOUT_VERSION" --features cli
cargo fetch --locked --quiet

echo "Buckets is licensed under the Apache License 2.0. Its programs contain Rust's standard library (Apache-2.0 or MIT), and the following."
"$tools/bin/cargo-about" generate --frozen --fail --manifest-path tools/programs/Cargo.toml --config deploy/notices/about.toml \
    deploy/notices/crates.hbs
print_further_files
printf '\n======== The packages in the web console ========\n\n'
cat "$of_console"
