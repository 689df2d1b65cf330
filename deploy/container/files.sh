#!/bin/sh
# Collects the files of the image, for the Containerfile and for deploy/release.sh.
#
#   deploy/container/files.sh [--without-notices] BUCKETSD NEW_FOLDER
#
# NEW_FOLDER/root gets what belongs to root, NEW_FOLDER/buckets what belongs to that user. The packages come from this machine's apt
# sources, so their C library fits programs that were built here. They are only unpacked, which needs neither root nor an emulator.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
# shellcheck source=tools/build-packages.sh
. "$here/../../tools/build-packages.sh"
# shellcheck source=deploy/architectures.sh
. "$here/../architectures.sh"

# For health checks, the scripts of the Helm chart (getent), `kubectl cp` (tar) and the entry point (libcap-ng0 for setpriv).
PACKAGES="base-files bash ca-certificates coreutils curl grep libc-bin libcap-ng0 libgcc-s1 mawk sed tar"

# For an image that is only tested: collecting the notices needs a build.
has_notices=true
if [ "${1:-}" = --without-notices ]; then
    has_notices=false
    shift
fi
if [ $# -ne 2 ] || [ -e "$2" ]; then die "usage: $0 [--without-notices] BUCKETSD NEW_FOLDER"; fi
architecture="$(architecture_of "$1")"
root="$2/root"
umask 022
apt="$(mktemp -d)"
trap 'rm -rf "$apt"' EXIT

# As on a machine of that architecture with no package installed.
own_apt() {
    apt-get -qq -o "APT::Architecture=$architecture" -o "APT::Architectures=$architecture" -o "Dir::State=$apt" -o "Dir::Cache=$apt" \
        -o "Dir::State::status=$apt/status" -o "APT::Sandbox::User=$(id -un)" -o Acquire::Languages=none "$@" >&2
}

download_packages() {
    mkdir -p "$apt/lists/partial" "$apt/archives/partial"
    : >"$apt/status"
    own_apt update || say "apt-get update failed; trying with the package lists that it got"
    # shellcheck disable=SC2086 # one word per package
    own_apt install --download-only --no-install-recommends $PACKAGES || die "apt-get cannot download packages for $architecture"
    (cd "$apt" && own_apt download util-linux)
}

unpack_packages() {
    for folder in bin lib lib64 sbin; do
        mkdir -p "$root/usr/$folder"
        ln -s "usr/$folder" "$root/$folder"
    done
    mkdir -p "$root/var/lib/dpkg/status.d"
    for package in "$apt"/archives/*.deb; do
        name="$(dpkg-deb --field "$package" Package)"
        # Only installation scripts need these.
        case "$name" in debconf | dpkg | libbz2-1.0 | liblzma5 | libmd0 | openssl | perl-base) continue ;; esac
        # These store the passwords of a SASL server. The image has the SASL library only because curl is linked against it.
        case "$name" in libdb5.3 | libsasl2-modules-db) continue ;; esac
        dpkg-deb --fsys-tarfile "$package" >"$apt/files.tar"
        tar --extract --keep-directory-symlink --no-same-owner --no-same-permissions --file "$apt/files.tar" --directory "$root"
        # Vulnerability scanners read this.
        dpkg-deb --field "$package" >"$root/var/lib/dpkg/status.d/$name"
    done
    # The rest of this package would need a dozen libraries.
    dpkg-deb --fsys-tarfile "$apt"/util-linux_*.deb |
        tar --extract --no-same-owner --directory "$root" ./usr/bin/setpriv ./usr/share/doc/util-linux/copyright
    rm -rf "$root/usr/share/info" "$root/usr/share/locale" "$root/usr/share/man" "$root"/usr/lib/*/gconv
    # No program of the image loads these libraries, and the tools serve only to install further libraries, locales and character sets.
    rm -f "$root"/usr/lib/*/libbrotlienc.so.* "$root"/usr/lib/*/libmvec.so.* "$root/usr/sbin/ldconfig" "$root/usr/bin/localedef" \
        "$root/usr/sbin/iconvconfig"
    # This script needs `find` and `openssl`. Without them, it adds no certificate and still reports success.
    rm "$root/usr/sbin/update-ca-certificates"
    find "$root/usr/share/doc" -type f ! -name copyright -delete
    find "$root" -type f -perm /6000 -exec chmod ug-s {} +
}

# What the installation scripts of the packages would do.
configure() {
    awk 1 "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
    printf '%s\n' root:x:0:0::/root:/bin/sh buckets:x:9000:9000::/var/lib/buckets:/bin/false >"$root/etc/passwd"
    printf '%s\n' root:x:0: buckets:x:9000: >"$root/etc/group"
    printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >"$root/etc/nsswitch.conf"
    ln -s mawk "$root/usr/bin/awk"
    # As in the image of MinIO: bash gives way to the last command of `sh -c`, which then gets the signal to stop.
    ln -sf bash "$root/usr/bin/sh"
    chmod 1777 "$root/tmp" "$root/var/tmp"
}

download_packages
unpack_packages
configure
install_programs "$1" "$root/usr/local/bin"
install -m 0755 -t "$root/usr/local/bin" "$here"/bin/*
# Commands that were written for the image of MinIO name these paths.
ln -s ../local/bin/minio "$root/usr/bin/minio"
ln -s ../local/bin/mc "$root/usr/bin/mc"
ln -s ../local/bin/entrypoint "$root/usr/bin/docker-entrypoint.sh"
install -m 0644 -D "$here/../../LICENSE" "$root/usr/share/doc/buckets/copyright"
if $has_notices; then "$here/../notices/print.sh" >"$root/usr/share/doc/buckets/NOTICES"; fi
# A new volume takes over this mode, so that it works with any `user:`.
install -d -m 0777 "$root/data" "$root/bitnami/minio/data"
mkdir "$root/disks"
for folder in etc/buckets var/lib/buckets disks/disk1 disks/disk2 disks/disk3 disks/disk4; do
    install -d -m 0750 "$2/buckets/$folder"
done
# `server` looks for certificates below $HOME, and compose files for MinIO mount them at /root/.minio/certs.
ln -s /root/.minio "$2/buckets/var/lib/buckets/.minio"
