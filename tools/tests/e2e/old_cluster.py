"""Makes the archive levels/cluster-level3.tar.xz: a stopped cluster of three nodes with two disks each.

    BUCKETS_BINARIES=<folder with bucketsd and bucketsctl of version 0.4.0> python tools/tests/e2e/old_cluster.py [FOLDER]

Version 0.4.0 writes only the formats of the level in the cluster file. Level 3 is the last level that stores the topology in one
record. Like the archives of old_disks.py, the archive also has what the cluster has answered about its content.
"""

import pathlib
import re
import socket
import sys
from typing import Any

import old_disks
from bucketsd import free_port, run, scratch
from deployment import Deployment, Node

LEVEL = 3
ARCHIVE = old_disks.ARCHIVES / f"cluster-level{LEVEL}.tar.xz"
NUMBERS = (1, 2, 3)
# The topology on the disks has these paths, which lead into the working directory of a node, wherever the archive is unpacked.
DISKS = "/proc/self/cwd/disk{1...2}"


class Cluster(Deployment):
    """The nodes of the archive, in an empty folder. The nodes have fixed names, and the cluster file moves them to free ports."""

    def __init__(self, target_port: int) -> None:
        self.directory = scratch("old-cluster")
        self.file = self.directory / "cluster.toml"
        self.disks, self.cores = 2, 1
        self.nodes = [Node(self, number, free_port()) for number in NUMBERS]
        for node in self.nodes:
            node.name = f"{node.host}:{9100 + node.number}"
            old_disks.configure(node, self.directory / "master.keys", target_port)

    def wrapper(self, number: int) -> list[Any]:
        return ["env", "--chdir", self.directory / f"node{number}"]

    def adopt_file(self) -> None:
        """Writes the ports of the nodes to the cluster file, and gives the nodes' clients root's keys."""
        text = self.file.read_text().partition("[addresses]")[0]
        self.file.write_text(text + "[addresses]\n" + "".join(f'"{node.name}" = "{node.host}:{node.peer_port}"\n' for node in self.nodes))
        for node in self.nodes:
            node.access_key, node.secret_key = self.root(text, "access_key"), self.root(text, "secret_key")

    def create(self) -> None:
        """Formats the disks of a new cluster at `LEVEL`."""
        old_disks.write_master_key(self.directory / "master.keys")
        run(
            "bucketsctl",
            "topology",
            "new",
            "--ec",
            "4+2",
            "--out",
            self.file,
            *(f"http://{node.name}{DISKS}" for node in self.nodes),
            check=True,
        )
        self.file.write_text(re.sub(r"(?m)^level = \d+$", f"level = {LEVEL}\nsmall_disks = true", self.file.read_text()))
        self.adopt_file()
        for node in self.nodes:
            for disk in node.disks:
                disk.mkdir()
            run("bucketsctl", "format", "--cluster", self.file, "--node", node.name, check=True, cwd=node.directory)

    def unpack(self, archive: pathlib.Path) -> Any:
        """Returns the level, the keys of the users, and what `old_disks.read_all` has returned."""
        written = old_disks.unpack(archive, self.directory)
        self.adopt_file()
        return written


def write(cluster: Cluster) -> dict[str, Any]:
    """Writes all kinds of records twice, through different nodes: to be flushed to tables, and to stay in the logs."""
    users = {}
    for name, node in zip(("tables", "log"), cluster.nodes, strict=False):
        cluster.start().wait_whole()
        old_disks.write_objects(node, f"{name}-objects")
        old_disks.write_versions(node.client(), f"{name}-versions", f"{name}-locked")
        old_disks.write_settings(node, f"{name}-settings")
        users[name] = old_disks.write_identities(node, name)
        if name == "tables":
            # The root group stores a topology only once the topology has changed.
            node.control("job", "throttle", "100MiB", check=True)
            node.control("master-key", "replace-deployment-key", "--yes", check=True)
        cluster.wait_whole()
        node.settle()
        written = {"level": node.info()["level"], "users": users, "answers": old_disks.read_all(node)}
        for running in cluster.nodes:
            if name == "tables":
                assert running.terminate() == 0
            else:
                running.kill()
    return written


def make(folder: pathlib.Path) -> pathlib.Path:
    """Writes the archive with the build that the tests run, and returns its path."""
    with socket.socket() as target:
        # Nobody else gets this port, and connections to it are refused.
        target.bind(("127.0.0.1", 0))
        with Cluster(target.getsockname()[1]) as cluster:
            cluster.create()
            written = write(cluster)
            assert written["level"] == LEVEL, "this build raises the level"
            return old_disks.pack(folder / ARCHIVE.name, cluster.directory, written, ["cluster.toml", "master.keys", "node*/disk*"])


if __name__ == "__main__":
    print(make(pathlib.Path(sys.argv[1]) if sys.argv[1:] else old_disks.ARCHIVES))
