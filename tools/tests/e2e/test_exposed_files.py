"""A node does not start with files that would expose its secret or its clients."""

import pathlib
import shutil
import tempfile

import pytest

from bucketsd import run
from certificates import Authority
from deployment import Deployment
from server_command import Server


@pytest.fixture
def open_folder():
    """A folder that every user may enter, unlike the other folders of the tests."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        pathlib.Path(folder).chmod(0o755)
        yield pathlib.Path(folder)


def test_a_cluster_file_or_key_that_every_user_can_read_is_refused(open_folder):
    with Deployment(nodes=1, disks=2, ec="1+1") as deployment:
        (node,) = deployment.format().nodes
        authority = Authority(deployment.directory)
        certificate, key = authority.issue("node")
        key = pathlib.Path(shutil.copy(key, open_folder))
        file = open_folder / "cluster.toml"
        file.write_text(deployment.file.read_text().replace("http://", "https://"))
        deployment.file = file
        node.arguments += ["--tls-ca", authority.pem, "--tls-certificate", certificate, "--tls-key", key]
        for path in (file, key):
            path.chmod(0o644)
        for path in (file, key):
            done = run("bucketsd", "--cluster", file, *node.place(), "--listen", f"{node.host}:{node.port}", *node.arguments)
            assert done.returncode == 1 and f"chmod 600 {path}" in done.stderr.splitlines()[-1], done.stderr
            path.chmod(0o600)
        deployment.start()


@pytest.mark.parametrize("names", [("tls.crt", "tls.key"), ("fullchain.pem", "privkey.pem")])
def test_a_certificate_under_another_name_does_not_lead_to_plain_http(tmp_path, names):
    with Server("data") as node:
        for file, name in zip(Authority(node.directory).issue("store"), names, strict=True):
            shutil.move(file, tmp_path / name)
        node.arguments = ["--certs-dir", tmp_path]
        assert f"{names[1]} is not used" in node.refusal()
        (tmp_path / names[1]).unlink()
        node.start().client().list_buckets()
