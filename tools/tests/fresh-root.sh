#!/bin/sh
# Runs a command in a clone of the last commit, on Debian testing as a user who has sudo. The system gets a copy of this machine's
# Rust, and Node.js 26 and Python 3.15 from conda-forge.
#
#   tools/tests/fresh-root.sh ./test.sh
#
# The system is a folder that debootstrap makes: BUCKETS_FRESH_ROOT, or fresh/root in the target folder. It is kept, so that the next
# command builds only what has changed. Delete it to start with the newest versions again. The clone's path has a space.
#
# Needs root, Rust 1.100 from rustup, debootstrap and micromamba. Mounts and processes are in namespaces of their own, and end with
# the command.
set -eu
repository="$(cd "$(dirname "$0")/../.." && pwd)"
# shellcheck source=tools/build-packages.sh
. "$repository/tools/build-packages.sh"

root="$(realpath -m "${BUCKETS_FRESH_ROOT:-${CARGO_TARGET_DIR:-$repository/target}/fresh/root}")"
USER_ID=1000
CLONE="/home/user/my projects/buckets"
BUNDLE=/etc/ssl/certs/ca-certificates.crt

make_system() {
    if [ -e "$root/etc/sudoers.d/user" ]; then return 0; fi
    [ -z "$(ls -A "$root" 2>/dev/null)" ] || die "$root is not empty, and is no finished system: delete it, or name another folder"
    mkdir -p "$root"
    unshare --mount debootstrap --variant=minbase --include=sudo,ca-certificates testing "$root" >&2
    chroot "$root" useradd --create-home --uid "$USER_ID" user
    echo 'user ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/user"
}

# The system reaches the registries as this machine does.
copy_network_settings() {
    cp --remove-destination /etc/hosts /etc/resolv.conf "$root/etc/"
    cp "$BUNDLE" "$root/etc/ssl/host.crt"
}

# Only three programs of conda-forge's environment are on the PATH, so that all other programs are those of the system.
install_tools() {
    if [ -L "$root/usr/local/bin/python3" ]; then return 0; fi
    rm -rf "$root/opt/rust" "$root/opt/tools"
    mkdir -p "$root/opt/rust"
    toolchain=$(rustc --print sysroot)
    cp -R "$toolchain/bin" "$toolchain/lib" "$root/opt/rust"
    micromamba create --quiet --yes --root-prefix "$root/opt/micromamba" --prefix "$root/opt/tools" --relocate-prefix /opt/tools \
        --override-channels --channel conda-forge nodejs=26 python=3.15 >&2
    rm -rf "$root/opt/micromamba"
    ln -sf /opt/tools/bin/node /opt/tools/bin/npm /opt/tools/bin/python3 "$root/usr/local/bin/"
}

# With this machine's git, because the scripts have to install their own.
update_clone() {
    [ -d "$root$CLONE/.git" ] || git init --quiet "$root$CLONE"
    # Without the refresh, git would write each file again whose owner was changed below, and Cargo would build everything again.
    for step in "update-index -q --refresh" "fetch --quiet --update-shallow source HEAD" "checkout --quiet --force --detach FETCH_HEAD"; do
        # shellcheck disable=SC2086 # one word per argument
        git -C "$root$CLONE" --git-dir=.git -c "remote.source.url=$repository" $step
    done
    find "$root/home/user" -ignore_readdir_race ! -uid "$USER_ID" -exec chown --no-dereference "$USER_ID:$USER_ID" {} +
}

[ $# -gt 0 ] || die "usage: $0 COMMAND [ARGUMENT...]"
[ "$(id -u)" -eq 0 ] || die "only root can make the system and enter it"
require Rust
make_system
copy_network_settings
install_tools
update_clone
for variable in SSL_CERT_FILE CARGO_HTTP_CAINFO NODE_EXTRA_CA_CERTS PIP_CERT; do set -- "$variable=/etc/ssl/host.crt" "$@"; done
# The shell stays as process 1, which has to collect the processes whose parents have ended.
# shellcheck disable=SC2016 # the inner shell expands these
exec unshare --mount --pid --kill-child sh -ec '
    mount -t proc proc "$0/proc"
    mount --rbind /sys "$0/sys"
    mount --rbind /dev "$0/dev"
    mount -t tmpfs tmpfs "$0/dev/shm"
    chroot "$0" "$@" || exit' "$root" \
    setpriv --reuid "$USER_ID" --regid "$USER_ID" --init-groups \
    env --ignore-environment --chdir "$CLONE" HOME=/home/user USER=user LANG=C.UTF-8 PATH=/opt/rust/bin:/usr/local/bin:/usr/bin "$@"
