"""SFTP with sshfs, curl and JSch 0.1.55. They ignore the status of CLOSE, or have only older algorithms."""

import contextlib
import os
import pathlib
import subprocess

import pytest
from botocore.exceptions import ClientError

from bodies import KIB, MIB, assert_same, body
from bucketsd import TARGET, wait_until
from programs import program
from server_command import Server
from sftp_clients import Sftp, new_key, on_small_disk, stored, uploads

pytestmark = [pytest.mark.long, pytest.mark.seconds(300)]
JSCH = TARGET / "jsch/jsch-0.1.55.jar"


@contextlib.contextmanager
def mounted(sftp):
    if not os.access("/dev/fuse", os.R_OK | os.W_OK):
        pytest.skip("sshfs needs /dev/fuse")
    mount = sftp.node.directory / "mount"
    mount.mkdir(exist_ok=True)
    command = [program("sshfs"), "-f", "-o", "ssh_command=" + " ".join(["ssh", *sftp.options()]), "127.0.0.1:/", mount]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as sshfs:
        wait_until(lambda: mount.is_mount() or sshfs.poll() is not None)
        if sshfs.poll() is not None:
            said = sshfs.stderr.read()
            assert "not permitted" in said or "/dev/fuse" in said, said
            pytest.skip(f"sshfs may not mount here: {said}")
        try:
            yield mount
        finally:
            subprocess.run([program("fusermount3"), "-u", "-z", mount], check=True)


def put_with_sshfs(sftp, file, path, succeeds=True):
    with mounted(sftp) as mount:
        sftp.run("mv", file, f"{mount}{path}", succeeds=succeeds)
        assert file.exists() != succeeds
        # sshfs closes the file after `mv` has ended.
        wait_until(lambda: uploads(sftp.node.client(), path.split("/")[1]) == [])


def put_with_curl(sftp, file, path, succeeds=True):
    if "sftp" not in sftp.run("curl", "--version"):
        pytest.skip("this curl has no SFTP")
    login = f"{sftp.node.access_key}:{sftp.node.secret_key}"
    # With a known host key, curl would offer only the type of that key.
    sftp.run("curl", "-sS", "--insecure", "-u", login, "-T", file, f"sftp://127.0.0.1:{sftp.port}{path}", succeeds=succeeds)


def put_with_jsch(sftp, file, path, succeeds=True, key=None):
    if not JSCH.exists():
        pytest.skip("JSch is not installed")
    source = pathlib.Path(__file__).with_name("JschPut.java")
    login = [sftp.port, sftp.known_hosts, sftp.node.access_key, key or sftp.node.secret_key]
    sftp.run("java", "-XX:TieredStopAtLevel=1", "-cp", JSCH, source, *login, file, path, succeeds=succeeds)


CLIENTS = [put_with_sshfs, put_with_curl, put_with_jsch]


def written(path, data):
    path.write_bytes(data)
    return path


@pytest.mark.parametrize("put", CLIENTS)
def test_a_file_beyond_a_quota_or_the_disk_fails(put, tmp_path):
    with on_small_disk(host_key=new_key(tmp_path / "host", "-t", "ecdsa")) as sftp:
        s3, data = sftp.node.client(), body(7 * MIB, "programs")
        for bucket in ("limited", "unlimited"):
            s3.create_bucket(Bucket=bucket)
        sftp.node.control("bucket", "quota", "limited", "--size", "6MiB", check=True)
        put(sftp, written(tmp_path / "file", data[: 5 * MIB + 7]), "/limited/fits")
        # The second file exceeds the quota only with its last byte.
        for size in (2 * MIB, MIB - 6):
            put(sftp, written(tmp_path / "file", data[:size]), "/limited/beyond", succeeds=False)
        assert stored(s3, "limited") == {"fits": data[: 5 * MIB + 7]}

        put(sftp, written(tmp_path / "file", body(60 * MIB, "large")), "/unlimited/beyond", succeeds=False)
        assert stored(s3, "unlimited") == {}
        # The parts of that upload are freed in the background.
        wait_until(lambda: sftp.node.info()["sets"][0]["disks"][0]["storedBytes"] < 8 * MIB, 200)
        with pytest.raises(ClientError, match="InsufficientStorage|StorageFull"):
            for number in range(100):
                s3.put_object(Bucket="unlimited", Key=str(number), Body=body(MIB, number))
        put(sftp, written(tmp_path / "file", data[: 2 * MIB]), "/unlimited/small", succeeds=False)


def test_sshfs_moves_files_with_holes(tmp_path):
    # Offsets of 4 KiB of data, and the size.
    files = {"middle": ([0, MIB], MIB + 4 * KIB), "end": ([0], MIB), "long": ([MIB, 20 * MIB], 30 * MIB), "only": ([], MIB)}
    with Server("data") as node:
        sftp = Sftp(node)
        s3 = node.start().client()
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="end", Body=b"old")
        for name, (offsets, size) in files.items():
            with open(tmp_path / name, "wb") as file:
                for offset in offsets:
                    file.seek(offset)
                    file.write(body(4 * KIB, offset))
                file.truncate(size)
            expected = (tmp_path / name).read_bytes()
            put_with_sshfs(sftp, tmp_path / name, f"/bucket/{name}")
            assert_same(s3.get_object(Bucket="bucket", Key=name)["Body"].read(), expected)
        with open(tmp_path / "huge", "wb") as file:
            file.write(b"first bytes")
            file.truncate(17 << 30)
        put_with_sshfs(sftp, tmp_path / "huge", "/bucket/huge", succeeds=False)


@pytest.mark.parametrize("size", [MIB + 4 * KIB, 2 * MIB], ids=["data at the end", "a hole at the end"])
def test_cp_onto_sshfs_replaces_an_object_with_a_file_that_has_holes(size, tmp_path):
    with open(tmp_path / "image", "wb") as file:
        for offset in (0, MIB):
            file.seek(offset)
            file.write(body(4 * KIB, offset))
        file.truncate(size)
    with Server("data") as node:
        sftp = Sftp(node)
        s3 = node.start().client()
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="image", Body=b"old")
        with mounted(sftp) as mount:
            sftp.run("cp", "--sparse=always", tmp_path / "image", mount / "bucket/image")
            wait_until(lambda: uploads(s3, "bucket") == [])
        assert_same(s3.get_object(Bucket="bucket", Key="image")["Body"].read(), (tmp_path / "image").read_bytes())


@pytest.mark.parametrize("choice", [0, 1], ids=["another host key", "ssh-rsa"])
@pytest.mark.parametrize("put", [put_with_curl, put_with_jsch])
def test_the_advice_for_an_rsa_host_key_lets_the_client_in(put, choice, tmp_path):
    with Server("data") as node:
        sftp = Sftp(node, host_key=new_key(tmp_path / "host", "-t", "rsa"))
        node.start().client().create_bucket(Bucket="bucket")
        file = written(tmp_path / "file", b"1,2")
        version = sftp.run("curl", "--version")
        if put is put_with_curl and not any(f"libssh2/1.{minor}." in version for minor in (8, 9, 10)):
            pytest.skip("this curl has newer algorithms for RSA")
        put(sftp, file, "/bucket/file", succeeds=False)
        sftp.follow_advice("ssh-rsa", choice)
        put(sftp, file, "/bucket/file")
        assert stored(node.client(), "bucket") == {"file": b"1,2"}


def test_the_advice_for_an_rsa_key_of_a_user_lets_jsch_in(tmp_path):
    with Server("data") as node:
        sftp = Sftp(node, host_key=new_key(tmp_path / "host", "-t", "ecdsa"))
        sftp.key = new_key(tmp_path / "user", "-t", "rsa", "-m", "PEM")
        sftp.allow(node.access_key)
        node.start().client().create_bucket(Bucket="bucket")
        file = written(tmp_path / "file", b"1,2")
        put_with_jsch(sftp, file, "/bucket/file", succeeds=False, key=sftp.key)
        sftp.follow_advice("ssh-rsa")
        put_with_jsch(sftp, file, "/bucket/file", key=sftp.key)
        assert stored(node.client(), "bucket") == {"file": b"1,2"}
