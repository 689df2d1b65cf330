# shellcheck shell=sh
# Sourced after tools/build-packages.sh: builds and runs programs for amd64 and arm64, on either of them.

cpu_of() {
    case "$1" in
    amd64) echo x86_64 ;;
    arm64) echo aarch64 ;;
    *) die "unknown architecture '$1': choose amd64 or arm64" ;;
    esac
}

triple_of() { echo "$(cpu_of "$1")-unknown-linux-gnu"; }

is_native() { [ "$(cpu_of "$1")" = "$(uname -m)" ]; }

# architecture_of PROGRAM: by the field e_machine of its ELF header.
architecture_of() {
    case "$(od -An -j18 -N2 -tx1 "$1" 2>/dev/null)" in
    ' 3e 00') echo amd64 ;;
    ' b7 00') echo arm64 ;;
    *) die "$1 is missing, or is not a program for amd64 or arm64" ;;
    esac
}

# glibc_needed_by PROGRAM: prints the newest version of glibc whose symbols the program uses.
glibc_needed_by() { readelf --version-info "$1" | sed -n 's/.*Name: GLIBC_\(2\.[0-9.]*\).*/\1/p' | sort -V | tail -n 1; }

# The words in front of a program of this architecture that make it run here.
emulator_of() { is_native "$1" || echo "qemu-$(cpu_of "$1") -L /usr/$(cpu_of "$1")-linux-gnu"; }

install_cross_tools() {
    is_native "$1" || install_packages "gcc-$(cpu_of "$1" | tr _ -)-linux-gnu" "libc6-dev-$1-cross" qemu-user
}

# Sets the variables with which `cargo --target` builds and tests for this architecture. Call it in a subshell.
prepare_cross_build() {
    install_cross_tools "$1"
    triple="$(triple_of "$1")"
    variable="CARGO_TARGET_$(echo "$triple" | tr a-z- A-Z_)"
    export "${variable}_LINKER=$(cpu_of "$1")-linux-gnu-gcc" "${variable}_RUNNER=$(emulator_of "$1")"
    if [ -d "$(rustc --print target-libdir --target "$triple")" ]; then return 0; fi
    rustup target add "$triple" >&2 || die "Rust has no library for $triple, and rustup could not add it"
}

# install_programs BUCKETSD FOLDER: the one file, and its other names as links.
install_programs() {
    mkdir -p "$2"
    # The names of functions stay, for `bucketsctl profile`. Nothing reads the names of the tables for unwinding, a third of all names.
    "$(cpu_of "$(architecture_of "$1")")-linux-gnu-strip" --strip-debug --wildcard --strip-symbol='GCC_except_table*' \
        -o "$2/bucketsd" "$1"
    chmod 0755 "$2/bucketsd"
    ln -s bucketsd "$2/bucketsctl"
    ln -s bucketsd "$2/bucketsbench"
}
