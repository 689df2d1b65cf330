#!/bin/sh
# Builds the Debian package from programs that are built already. deploy/release.sh builds them with the profile `dist`, and calls this.
#
#   deploy/debian/build.sh [--out DIRECTORY] [--binaries target/release] [OPTION OF dpkg-deb...]
#
# Prints the path of the package. Needs Rust, dpkg-deb, binutils, gzip and awk, and qemu-user for programs of another architecture.
# README.Debian says what the package does on a machine.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
repository="$here/../.."
. "$repository/tools/build-packages.sh"
. "$here/../architectures.sh"
binaries="$repository/target/release"
out=.
while :; do
    case "${1:-}" in
    --binaries) binaries="$2" && shift 2 ;;
    --out) out="$2" && shift 2 ;;
    *) break ;;
    esac
done

umask 022
architecture="$(architecture_of "$binaries/bucketsd")"
emulator="$(emulator_of "$architecture")"
root="$(mktemp -d)"
chmod 0755 "$root"
# The programs under their three names. The temporary folder may forbid to run the copy in it.
names="$(mktemp -d)"
trap 'rm -rf "$root" "$names"' EXIT
for program in bucketsd bucketsctl bucketsbench; do ln -s "$(realpath "$binaries/bucketsd")" "$names/$program"; done
# The same files give the same package, byte by byte.
SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct 2>/dev/null || date +%s)}"
export SOURCE_DATE_EPOCH
date="$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%d)"
version="$($emulator "$names/bucketsctl" --version | sed -n 's/^bucketsctl \([^+]*\).*/\1/p')"
[ -n "$version" ] || die "$binaries/bucketsd does not run as bucketsctl: build it again"
# Before its release, each commit of a version is a package of its own. Otherwise apt and Ansible would take it for the installed one.
if ! git -C "$here" describe --exact-match --tags >/dev/null 2>&1; then
    version="$version~git$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S)"
fi
# The field needs an address, and the project has none. The domain .invalid is reserved, so mail to it reaches nobody.
maintainer="${DEBFULLNAME:-The Buckets developers} <${DEBEMAIL:-nobody@buckets.invalid}>"

# put MODE FILE PATH: installs a file; `-` is standard input.
put() {
    mkdir -p "$root/$(dirname "$3")"
    if [ "$2" = - ]; then cat >"$root/$3"; else cp "$2" "$root/$3"; fi
    chmod "$1" "$root/$3"
}

install_programs "$binaries/bucketsd" "$root/usr/bin"
for program in bucketsd bucketsctl bucketsbench; do
    awk -v emulator="$emulator" -v binary="$names/$program" -v date="$date" -f "$here/manual.awk" |
        gzip -9n | put 0644 - "usr/share/man/man1/$program.1.gz"
done
$emulator "$names/bucketsctl" completions bash | put 0644 - usr/share/bash-completion/completions/bucketsctl
$emulator "$names/bucketsctl" completions zsh | put 0644 - usr/share/zsh/vendor-completions/_bucketsctl
$emulator "$names/bucketsctl" completions fish | put 0644 - usr/share/fish/vendor_completions.d/bucketsctl.fish

# The unit without the steps to install it by hand, which are in front of the first section.
sed -n -e 's,/usr/local/bin,/usr/bin,' -e '/^\[Unit\]/,$p' "$here/../systemd/bucketsd.service" |
    put 0644 - usr/lib/systemd/system/bucketsd.service
for unit in buckets-smart.service buckets-smart.timer buckets-backup.service buckets-backup.timer; do
    sed 's,/usr/local/bin,/usr/bin,' "$here/../systemd/$unit" | put 0644 - "usr/lib/systemd/system/$unit"
done
put 0644 "$here/../node.toml" etc/buckets/node.toml
put 0600 "$here/../backup.env" etc/buckets/backup.env
put 0644 "$here/logrotate" etc/logrotate.d/buckets
put 0644 "$here/needrestart.conf" etc/needrestart/conf.d/buckets.conf

doc=usr/share/doc/buckets
put 0644 "$here/README.Debian" "$doc/README.Debian"
put 0644 "$here/copyright" "$doc/copyright"
"$here/../notices/print.sh" >"$root/$doc/NOTICES"
gzip -9n <<END | put 0644 - "$doc/changelog.gz"
buckets ($version) stable; urgency=medium

  * The Git history of the source says what has changed.

 -- $maintainer  $(LC_ALL=C date -R -u -d "@$SOURCE_DATE_EPOCH")
END
for example in haproxy.cfg prometheus/prometheus.yml prometheus/alerts.yml grafana/dashboards/buckets.json; do
    put 0644 "$here/../$example" "$doc/examples/$(basename "$example")"
done

for script in postinst prerm postrm; do put 0755 "$here/$script" "DEBIAN/$script"; done
printf '/etc/%s\n' buckets/node.toml buckets/backup.env logrotate.d/buckets needrestart/conf.d/buckets.conf | put 0644 - DEBIAN/conffiles
(cd "$root" && find usr -type f -exec md5sum {} +) | LC_ALL=C sort -k 2 | put 0644 - DEBIAN/md5sums
# The programs need the C library whose newest symbols they use, and nothing else.
libc="$(glibc_needed_by "$root/usr/bin/bucketsd")"
sed -e "s/@VERSION@/$version/" -e "s/@ARCHITECTURE@/$architecture/" -e "s/@LIBC@/$libc/" \
    -e "s/@MAINTAINER@/$maintainer/" -e "s/@SIZE@/$(du -sk --apparent-size "$root" | cut -f 1)/" "$here/control" |
    put 0644 - DEBIAN/control
mkdir -p "$out"
package="$out/buckets_${version}_$architecture.deb"
dpkg-deb --root-owner-group "$@" --build "$root" "$package" >&2
echo "$package"
