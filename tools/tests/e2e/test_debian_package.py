"""The Debian package, installed in a copy of this machine: an overlay of its files in a mount namespace, with a network of its own."""

import os
import shutil
import subprocess

import pytest

from bucketsd import BINARIES, REPOSITORY, clean_environment, scratch

# Nothing of it is visible outside, and its processes end with it. /mnt is a real directory, because overlays have no O_DIRECT.
ALONE = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
COPY = """
mount -t tmpfs tmpfs "$1/copy"
cd "$1/copy"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
mount -t proc proc root/proc
mount --rbind /dev root/dev
mount --bind "$1/mnt" root/mnt
cp "$2" root/buckets.deb
ip link set lo up
exec chroot root sh -exc "$3"
"""

INSTALL = """
rm -f /var/lib/man-db/auto-update
dpkg --force-unsafe-io --install buckets.deb
test "$(stat -c '%U:%G %a' /etc/buckets/node.toml)" = 'root:buckets 640'
test ! -e /etc/systemd/system/multi-user.target.wants/bucketsd.service
test ! -e /etc/systemd/system/timers.target.wants/buckets-backup.timer
test "$(stat -c '%U %a' /etc/buckets/backup.env)" = 'root 600'
zgrep -q 'bucketsctl disk replace' /usr/share/man/man1/bucketsctl.1.gz
perl -e 'our %nrconf; do "/etc/needrestart/conf.d/buckets.conf"; exit !grep { "bucketsd.service" =~ /$_/ } keys %{$nrconf{override_rc}}'
bash -c 'source /usr/share/bash-completion/completions/bucketsctl; complete -p bucketsctl'
"""

# What README.Debian says.
START = """
as_buckets='setpriv --reuid buckets --regid buckets --clear-groups'
mkdir /mnt/disk1 /mnt/disk2 /mnt/disk3 /mnt/disk4
chown buckets: /mnt/disk1 /mnt/disk2 /mnt/disk3 /mnt/disk4
$as_buckets bucketsctl format --disks '/mnt/disk{1...4}' --ec 2+2 --small-disks
$as_buckets bucketsd --config /etc/buckets/node.toml --cores 1 >/log 2>&1 &
node=$!
for _ in $(seq 100); do curl -sf http://127.0.0.1:9000/ready && break; sleep 0.1; done || { cat /log; exit 1; }
# A node is ready before its last disk is open.
bucketsctl info --wait=60
test "$(stat -c '%U %a' /var/lib/buckets/master.keys)" = 'buckets 600'
# As after mkfs. Root may format the disk. The files are moved away, because the server could create more during a removal.
mv /mnt/disk2/.buckets.sys /mnt/lost
chown root: /mnt/disk2
bucketsctl disk replace /mnt/disk2
test -z "$(find /mnt/disk2 ! -user buckets)"
# What backup.env says, and then the command of the service with its capabilities.
mkdir /mnt/usb
. /etc/buckets/backup.env
echo 'a long passphrase' >"$BACKUP_PASSPHRASE_FILE"
eval "$(sed -n 's/^# *bucketsctl /bucketsctl /p' /etc/buckets/backup.env)"
eval "setpriv --bounding-set -all,+dac_read_search $(sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/buckets-backup.service)"
kill $node
wait $node
"""

CHECK_UNIT = """
systemd-analyze verify bucketsd.service buckets-smart.service buckets-smart.timer buckets-backup.service buckets-backup.timer
systemd-analyze security --offline=true --threshold=20 --no-pager bucketsd.service
"""

UPGRADE_AND_REMOVE = """
echo '# mine' >>/etc/buckets/node.toml
dpkg --force-unsafe-io --install buckets.deb
grep -q '# mine' /etc/buckets/node.toml
touch /etc/buckets/cluster.toml
dpkg --remove buckets
test ! -e /usr/bin/bucketsd
grep -q '# mine' /etc/buckets/node.toml
dpkg --purge buckets
test ! -e /etc/buckets/node.toml
test -e /etc/buckets/cluster.toml
test -e /etc/buckets/backup.passphrase
test -e /var/lib/buckets/master.keys
test -e /mnt/disk1/.buckets.sys/format.json
test "$(stat -c %U /mnt/disk1/.buckets.sys)" = buckets
"""


@pytest.fixture
def directory():
    directory = scratch("package")
    (directory / "copy").mkdir()
    (directory / "mnt").mkdir()
    yield directory
    shutil.rmtree(directory)


@pytest.mark.long
@pytest.mark.seconds(1800)
def test_the_package_installs_upgrades_and_leaves_data_alone(directory):
    if os.geteuid() != 0 or not all(map(shutil.which, ("dpkg-deb", "adduser", "unshare", "ip"))):
        pytest.skip("needs root and Debian")
    probe = subprocess.run([*ALONE, "sh", "-ec", COPY, "sh", directory, "/dev/null", "true"], capture_output=True, text=True)
    if probe.returncode != 0:
        pytest.skip(f"no overlays or namespaces here: {probe.stderr}")
    build = [REPOSITORY / "deploy/debian/build.sh", "--binaries", BINARIES, "--out", directory, "-Znone"]
    package = subprocess.run(build, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    read = 'dpkg-deb --fsys-tarfile "$0" | tar --extract --to-stdout ./usr/share/doc/buckets/NOTICES'
    notices = subprocess.check_output(["sh", "-c", read, package], text=True)
    for named in ("crates/glommio/", "crates/inferno/", "Intel Corporation", "Apache Arrow", "## react-dom"):
        assert named in notices
    check_unit = CHECK_UNIT if shutil.which("systemd-analyze") else ""
    script = INSTALL + START + check_unit + UPGRADE_AND_REMOVE
    done = subprocess.run(
        [*ALONE, "sh", "-ec", COPY, "sh", directory, package, script],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=clean_environment(),
    )
    assert done.returncode == 0, done.stdout
