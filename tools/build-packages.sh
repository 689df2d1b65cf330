# Sourced by run.sh and test.sh: installs the Debian and Ubuntu packages that a build needs.
# ISA-L is compiled from source (autoconf, automake, libtool, nasm) and linked into the binaries. glommio's build runs git.

BUILD_PACKAGES="build-essential nasm autoconf automake libtool pkg-config git"

say() { printf '\033[1m==> %s\033[0m\n' "$*" >&2; }

die() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

# Installs the missing ones of the named packages. Needs no root if there are none.
install_packages() {
    missing=""
    for package in "$@"; do
        if ! dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q 'install ok installed'; then
            missing="$missing $package"
        fi
    done
    if [ -z "$missing" ]; then
        return 0
    fi
    command -v apt-get >/dev/null 2>&1 ||
        die "these packages are missing, and there is no apt-get to install them:$missing"
    if [ "$(id -u)" -eq 0 ]; then
        as_root=""
    elif command -v sudo >/dev/null 2>&1; then
        as_root="sudo"
    else
        die "these packages are missing; run this as root, or install them first:$missing"
    fi
    say "installing$missing"
    # The package lists of a new machine may be empty. Outdated lists still work most of the time.
    $as_root env DEBIAN_FRONTEND=noninteractive apt-get update -qq || say "apt-get update failed; trying with the present package lists"
    # A new machine may still be installing its updates: this waits for them.
    # shellcheck disable=SC2086 # one word per package
    $as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o DPkg::Lock::Timeout=600 --no-install-recommends $missing >&2 ||
        die "apt-get could not install:$missing"
}

# require TOOL...: ends the script unless each tool is installed in the version that Buckets needs, or in a later one.
require() {
    for tool; do
        case "$tool" in
        Rust)
            needed=1.100 ask="rustc --version" from="https://rustup.rs, or with 'rustup update'"
            # The shell may not have read rustup's profile (sudo, cron, a new login).
            command -v cargo >/dev/null 2>&1 || export PATH="${CARGO_HOME:-$HOME/.cargo}/bin:$PATH"
            ;;
        Node.js) needed=26 ask="node --version" from=https://nodejs.org ;;
        Python) needed=3.15 ask="python3 --version" from=https://www.python.org/downloads/ ;;
        Go) needed=1.27 ask="go version" from=https://go.dev/dl/ ;;
        Java) needed=25 ask="javac --version" from=https://adoptium.net ;;
        Maven) needed=3.10 ask="mvn --version" from=https://maven.apache.org/download.cgi ;;
        *) die "no version of $tool is known" ;;
        esac
        found=$($ask 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)+|[0-9]+$' | head -n 1)
        printf '%s\n' "$needed" "$found" | sort --version-sort --check=quiet ||
            die "$tool $needed or later is needed, but '$ask' reports ${found:-no version}. Get it from $from"
    done
}

# install_crate NAME VERSION [OPTION OF CARGO...]: builds its program in cargo-tools/bin of the target folder, unless it is there.
install_crate() (
    root="${CARGO_TARGET_DIR:-target}/cargo-tools"
    if [ "$("$root/bin/$1" --version 2>/dev/null)" = "$1 $2" ]; then return 0; fi
    say "building $1"
    crate="$1@$2"
    shift 2
    env -u RUSTC_WORKSPACE_WRAPPER CARGO_PROFILE_RELEASE_LTO=false cargo install --locked --root "$root" "$crate" "$@" >&2
)

# Builds the web console, which becomes a part of bucketsd, unless nothing has changed since the last time.
build_console() {
    built=tools/console/dist/index.html
    if [ -e "$built" ] &&
        [ -z "$(find tools/console \( -name node_modules -o -name dist \) -prune -o -type f -newer "$built" -print)" ]; then
        return 0
    fi
    (cd tools/console && npm ci --no-audit --no-fund --loglevel=error && npm run --silent build -- --logLevel=warn)
}

# codegen_units CPUS MIB: into how many pieces a crate is cut, which are then compiled side by side. Pieces take more CPU time in all, and
# about 1 GiB each. With few CPUs, the other crates keep all of them busy anyway.
codegen_units() {
    units=$(($1 < $2 / 1024 ? $1 : $2 / 1024))
    echo $((units >= 16 ? 16 : units >= 6 ? 8 : 1))
}

# memory_mib FIELD [ROOT]: that field of /proc/meminfo, or the memory limit of this process's control groups if it is lower. A container
# sees the memory of the whole machine in /proc/meminfo. ROOT is put in front of each path.
memory_mib() {
    {
        awk -v field="$1:" '$1 == field { printf "%.0f\n", $2 * 1024 }' "${2:-}/proc/meminfo"
        sed -n 's/^[0-9]*:\(memory\)\{0,1\}://p' "${2:-}/proc/self/cgroup" | while read -r group; do
            while :; do
                cat "${2:-}/sys/fs/cgroup$group/memory.max" "${2:-}/sys/fs/cgroup/memory$group/memory.limit_in_bytes" || true
                [ -n "$group" ] || break
                group="${group%/*}"
            done
        done
    } 2>/dev/null | awk '/^[0-9]/ && (least == "" || $1 + 0 < least) { least = $1 + 0 } END { print int(least / 1048576) }'
}

# The memory that a build can count on. Swap counts only without a limit, because a container may not be allowed to use any.
memory_with_swap_mib() {
    awk -v limit="$(memory_mib MemTotal)" '$1 == "MemTotal:" { total = int($2 / 1024) } $1 == "SwapTotal:" { swap = int($2 / 1024) }
        END { print (limit < total ? limit : total + swap) }' /proc/meminfo
}

# Cargo's option for the number of pieces. It goes by the size of the memory, not by what is free: each other number builds our crates again.
codegen_option() { echo "--config=profile.release.codegen-units=$(codegen_units "$(nproc)" "$(memory_mib MemTotal)")"; }

# In one piece, the crate `engine` needs about 4 GiB. On a small machine it is cut into pieces, which are compiled one after another.
# That takes more CPU time, but only 2.2 GiB.
small_memory_option() {
    if [ "$(memory_mib MemTotal)" -lt 6500 ]; then echo "--config=profile.release.package.buckets-engine.codegen-units=16"; fi
}

# build_programs_with PROFILE [TARGET [SETTINGS]]: builds bucketsd, and links the names of the other two programs to it. SETTINGS is a
# file with further settings for Cargo.
build_programs_with() {
    built="${CARGO_TARGET_DIR:-target}/${2:+$2/}$1"
    available=$(memory_mib MemAvailable)
    # The largest crates take 2 to 4 GiB of memory each, and would be compiled at the same time.
    at_once=
    # The compiler's allocator, jemalloc, asks for huge pages, which spares it most page faults but takes more memory.
    allocation=thp:always,metadata_thp:always
    if [ "$available" -lt 6500 ]; then
        at_once=1
        allocation=thp:never,dirty_decay_ms:1000,muzzy_decay_ms:0
    elif [ "$available" -lt 10000 ]; then
        at_once=2
    fi
    pieces=$(small_memory_option)
    MALLOC_CONF=$allocation \
        cargo build --locked --profile "$1" "$(codegen_option)" ${pieces:+"$pieces"} ${2:+--target "$2"} ${at_once:+--jobs "$at_once"} \
            ${3:+--config "$3"} --package buckets-programs --bin bucketsd &&
        ln -sf bucketsd "$built/bucketsctl" && ln -sf bucketsd "$built/bucketsbench"
}

# Runs a build, and says every 30 seconds that it goes on: Cargo is silent for minutes while it compiles a large crate.
with_progress() {
    (
        seconds=0
        while sleep 1 && kill -0 $$ 2>/dev/null; do
            seconds=$((seconds + 1))
            [ $((seconds % 30)) -eq 0 ] || continue
            # In place of Cargo's bar, which it draws again.
            if [ -t 2 ]; then printf '\r\033[K'; fi
            printf '%12s for %d:%02d\n' Building $((seconds / 60)) $((seconds % 60))
        done
    ) >&2 &
    ticker=$!
    status=0
    "$@" || status=$?
    kill "$ticker"
    wait "$ticker" 2>/dev/null || true
    return "$status"
}
