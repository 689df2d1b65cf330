# shellcheck shell=sh
# Sourced after deploy/architectures.sh: builds programs that run with an older C library than this machine has.
#
# A program needs the version of glibc that it was linked against, or a later one. So the C compiler of this machine is given the
# headers and libraries of the oldest supported glibc, which conda-forge publishes for both architectures.

# The version of RHEL 8.
OLDEST_GLIBC=2.28

# install_old_glibc FOLDER: installs the headers and libraries, and a C compiler `bin/cc-for-ARCHITECTURE` that uses them.
install_old_glibc() {
    if [ ! -e "$1/installed" ]; then
        command -v micromamba >/dev/null 2>&1 ||
            die "micromamba is needed to download glibc $OLDEST_GLIBC: see https://mamba.readthedocs.io, and then run this again"
        rm -rf "$1"
        micromamba create --quiet --yes --root-prefix "$1/downloads" --prefix "$1/files" --override-channels --channel conda-forge \
            "sysroot_linux-64=$OLDEST_GLIBC" "sysroot_linux-aarch64=$OLDEST_GLIBC" >&2 || die "micromamba could not install glibc $OLDEST_GLIBC"
        rm -rf "$1/downloads"
        touch "$1/installed"
    fi
    mkdir -p "$1/bin"
    for compiler_for in amd64 arm64; do
        # Debian's compilers search their own C library even with --sysroot, so the old one has to come first. This machine's libgcc_s
        # needs a newer glibc, but the programs will load the libgcc_s of the machine that runs them. ISA-L's `configure` links its
        # probes with -static, which would need that newer glibc too, so the option is dropped.
        cat >"$1/bin/cc-for-$compiler_for" <<END
#!/bin/sh
for argument; do
    shift
    [ "\$argument" = -static ] || set -- "\$@" "\$argument"
done
root="\$(dirname "\$0")/../files/$(cpu_of "$compiler_for")-conda-linux-gnu/sysroot"
exec $(cpu_of "$compiler_for")-linux-gnu-gcc --sysroot="\$root" -isystem "\$root/usr/include" -B "\$root/usr/lib64" \\
    -L "\$root/usr/lib64" -L "\$root/lib64" -Wl,--allow-shlib-undefined "\$@"
END
        chmod 0755 "$1/bin/cc-for-$compiler_for"
    done
}

# use_old_glibc ARCHITECTURE FOLDER: sets the variables with which `cargo --target` builds against that C library. Call it in a subshell.
use_old_glibc() {
    install_old_glibc "$2"
    # The compiler is named without its path, because ISA-L's build would split a path that has a space.
    export PATH="$2/bin:$PATH" CC="cc-for-$1"
    # Both linkers are always set. The native one also links the build scripts, which Cargo would build again after each change.
    export CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=cc-for-amd64 CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=cc-for-arm64
}
