"""The empty mount point of a missing disk does not become a new store. Each program runs in a mount namespace of its own."""

import os
import subprocess

import pytest

from bucketsd import BINARIES, clean_environment
from server_command import Server

UNSHARE = ["unshare", "--map-root-user", "--mount"]


class Machine(Server):
    """A machine with the data folder `point/data`. The shell command `mounts` runs before each of its programs."""

    def __init__(self):
        if not os.path.exists("/etc/fstab") or subprocess.run([*UNSHARE, "true"], capture_output=True).returncode != 0:
            pytest.skip("mount namespaces are not allowed, or there is no /etc/fstab to cover")
        super().__init__("point/data", XDG_STATE_HOME="")
        self.point, self.disk, self.mounts = self.directory / "point", self.directory / "disk", "true"
        for folder in (self.point, self.disk, self.directory / "home"):
            folder.mkdir()
        self.mount_disk = f"mount --bind {self.disk} {self.point}"

    def wrapper(self):
        return [*UNSHARE, "sh", "-c", f'{self.mounts} && exec "$@"', "sh"]

    def declare_in_fstab(self):
        (self.directory / "fstab").write_text(f"UUID=1234 {self.point} xfs nofail 0 0\n")
        self.mounts = f"mount --bind {self.directory}/fstab /etc/fstab"

    def refused(self, program, *arguments):
        """Checks that the command fails and names the mount point. Returns its message."""
        command = [*self.wrapper(), BINARIES / program, *map(str, arguments)]
        done = subprocess.run(command, env=clean_environment() | self.environment(), capture_output=True, text=True, timeout=60)
        assert done.returncode == 1 and f"{self.point} is not mounted" in done.stderr, done
        assert not list(self.point.rglob(".buckets*"))
        return done.stderr

    def buckets(self):
        return [bucket["Name"] for bucket in self.client().list_buckets()["Buckets"]]


def test_a_node_remembers_that_its_folder_was_on_a_disk():
    with Machine() as node:
        node.mounts = node.mount_disk
        node.start().client().create_bucket(Bucket="files")
        assert node.terminate() == 0
        # `ReadWritePaths` of systemd binds a folder onto itself.
        for mounts in ("true", f"mount --bind {node.point} {node.point}"):
            node.mounts = mounts
            assert "--format-unmounted" in node.refused("bucketsd", *node.command())
        assert not list(node.point.iterdir())
        node.mounts = node.mount_disk
        assert node.start().buckets() == ["files"]
        assert node.terminate() == 0

        node.mounts = "true"
        node.spawn([*node.command(), "--format-unmounted"]).wait_ready()
        assert node.buckets() == []
        node.client().create_bucket(Bucket="without-disk")
        assert node.terminate() == 0
        assert node.start().buckets() == ["without-disk"]


def test_an_emptied_disk_is_formatted_also_if_nothing_can_be_remembered():
    with Machine() as node:
        node.declare_in_fstab()
        node.mounts += f" && {node.mount_disk}"
        for number, state in enumerate(["", "", "/proc/unwritable"]):
            node.variables["XDG_STATE_HOME"] = state
            assert node.start().buckets() == []
            node.client().create_bucket(Bucket="files")
            assert node.terminate() == 0
            (node.disk / "data").rename(node.disk / f"former{number}")


def test_a_folder_that_fstab_binds_onto_itself_is_mounted():
    with Machine() as node:
        node.declare_in_fstab()
        node.mounts += f" && mount --bind {node.point} {node.point}"
        (node.directory / "fstab").write_text(f"{node.disk} {node.point} none bind,nosuid 0 0\n")
        node.refused("bucketsd", *node.command())
        (node.directory / "fstab").write_text(f"{node.point} {node.point} none bind,nosuid 0 0\n")
        assert node.start().buckets() == []


def test_no_program_formats_a_mount_point_of_fstab():
    with Machine() as node:
        node.declare_in_fstab()
        assert "/etc/fstab" in node.refused("bucketsd", *node.command())
        (node.directory / "link").symlink_to(node.point)
        node.refused("bucketsd", "server", node.directory / "link/data")
        assert "--format-unmounted" in node.refused("bucketsd", "--dev", node.point / "dev", "--listen", f"{node.host}:{node.port}")
        node.refused("bucketsctl", "local", "start", "--dir", node.point / "cluster")
        # The consent to destroy a formatted disk says nothing about a missing mount.
        assert "--format-unmounted" in node.refused("bucketsctl", "format", "--disks", node.point, "--ec", "1+0", "--force")
        assert not list(node.point.iterdir())


def test_no_program_uses_a_fast_device_that_is_not_mounted():
    with Machine() as node:
        node.declare_in_fstab()
        fast = ["--fast-device", node.point]
        assert "--format-unmounted" in node.refused("bucketsctl", "format", "--disks", node.disk, "--ec", "1+0", "--force", *fast)
        node.folders, node.arguments = [str(node.disk)], fast
        assert "--format-unmounted" in node.refused("bucketsd", *node.command())
        assert not list(node.point.iterdir())
        node.spawn([*node.command(), "--format-unmounted"]).wait_ready()
        assert list(node.point.iterdir())


def test_a_mount_unit_is_a_sign_too():
    with Machine() as node:
        unit = "/run/systemd/system/disk.mount"
        node.mounts = f"mount -t tmpfs tmpfs /run && mkdir -p {os.path.dirname(unit)} && echo Where={node.point} > {unit}"
        assert unit in node.refused("bucketsd", *node.command())


def test_nodes_found_no_cluster_without_their_disks():
    with Machine() as node, Server("data") as other:
        node.declare_in_fstab()
        node.folders = other.folders = [f"http://{each.host}:{each.port}{each.folders[0]}" for each in (node, other)]
        other.spawn()
        assert "--format-unmounted" in node.refused("bucketsd", *node.command())
        node.spawn([*node.command(), "--format-unmounted"]).wait_ready()
