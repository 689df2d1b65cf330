"""`bucketsd server` on one machine: MinIO's command line and variables, and what the first start may format."""

import concurrent.futures
import json
import os
import shutil
import signal
import socket
import time
import tomllib

import pytest
from botocore.exceptions import ClientError

from bucketsd import free_port, run, wait_until
from certificates import Authority
from server_command import Server
from wire import Wire

MARK = ".buckets-first-start"


def test_the_parts_of_a_compose_file_for_minio():
    with Server("new/data", MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN="hidden", MINIO_DOMAIN="s3.test", MINIO_REGION="eu-west-7") as node:
        console = f"127.0.0.1:{free_port()}"
        node.arguments = ["--console-address", console]
        node.access_key, node.secret_key = "me@example.com", "two words & mör€"
        node.start()
        for check in ("live", "ready", "cluster"):
            node.tool("curl", "-f", f"{node.endpoint}/minio/health/{check}")
        (file := node.directory / "hello").write_text("hello")
        node.tool("mc", "alias", "set", "it", node.endpoint, node.access_key, node.secret_key)
        node.tool("mc", "ready", "it")
        node.tool("mc", "mb", "--ignore-existing", "it/public")
        node.tool("mc", "anonymous", "set", "download", "it/public")
        node.tool("mc", "cp", file, "it/public")
        node.tool("mc", "admin", "user", "add", "it", "application", "its-password")
        assert node.tool("curl", "-f", "-H", "Host: public.s3.test", f"{node.endpoint}/hello") == "hello"
        assert "/buckets/console/" in node.tool("curl", "-i", "-H", "Accept: text/html", f"http://{console}/")
        assert "eu-west-7" in node.tool("curl", "-f", f"{node.endpoint}/public?location")
        # Only with compatibility = "minio" is the slash not part of the key.
        assert node.tool("curl", "-f", "--path-as-is", f"{node.endpoint}/public//hello") == "hello"
        assert "1+0" in node.beside("info", check=False)

        node.process.send_signal(signal.SIGHUP)
        assert "public" in node.beside("bucket", "list")
        assert node.terminate() == 0
        assert "MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN is ignored: its target is not enabled" in node.log()
        assert not [text for text in ("hidden", node.secret_key, "ERROR") if text in node.log()], node.log()
        assert os.listdir(node.folders[0]) == [".buckets.sys"] and not (node.directory / "home").exists()


def test_the_unit_for_systemd():
    with Server("a", "b") as node, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{node.directory.name}")
        systemd.settimeout(30)
        (password := node.directory / "password").write_text(f"{node.secret_key}\r\n")
        options = f"--address {node.host}:{node.port} --json --cores 1"
        variables = {"MINIO_OPTS": options, "MINIO_VOLUMES": " ".join(node.folders), "NOTIFY_SOCKET": f"@{node.directory.name}"}
        node.variables = {**variables, "MINIO_ADDRESS": "", "MINIO_ROOT_PASSWORD": "", "MINIO_ROOT_PASSWORD_FILE": str(password)}
        node.spawn(["server", *options.split(), *node.folders])
        assert systemd.recv(100) == b"READY=1"
        node.wait_ready()
        assert "1+1" in node.beside("info", check=False)
        assert node.endpoint in [json.loads(line).get("endpoint") for line in node.log().splitlines()]


def test_keys_survive_a_lost_folder_and_a_new_password():
    with Server("disk{1...4}", MINIO_ROOT_USER="", MINIO_ROOT_PASSWORD="") as node:
        node.start()
        with pytest.raises(ClientError, match="InvalidAccessKeyId"):
            node.client("minioadmin", "minioadmin").list_buckets()
        wait_until((file := node.disks[3] / ".buckets.sys/credentials.toml").exists)
        node.access_key, node.secret_key = tomllib.loads(file.read_text()).values()
        node.store_encrypted()
        assert node.terminate() == 0 and node.secret_key not in node.log()

        shutil.rmtree(node.disks[0] / ".buckets.sys")
        # As Kubernetes does for fsGroup.
        for file in node.directory.glob("disk*/.buckets.sys/credentials.toml"):
            file.chmod(0o660)
        assert node.start().has_encrypted()
        assert node.terminate() == 0

        node.access_key, node.secret_key = "new", "password"
        node.variables = {"MINIO_STORAGE_CLASS_STANDARD": "EC:1"}
        node.folders.append(node.directory / "fifth")
        assert node.start().has_encrypted()
        assert "the code stays 2+2" in node.log()
        assert not os.listdir(node.disks[0]) and not (node.directory / "fifth").exists()


def test_the_key_in_the_folder_is_used_without_the_server_command():
    with Server("disk1") as node:
        node.start().store_encrypted()
        assert node.terminate() == 0
        node.variables = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}
        node.spawn(["--disks", node.disks[0], "--listen", f"{node.host}:{node.port}"])
        node.wait_ready()
        assert node.has_encrypted()


@pytest.mark.parametrize("mark", ["", "11111111-2222-3333-4444-555555555555"])
def test_a_deployment_that_is_restored_beside_the_mark_of_a_failed_start_is_kept(mark):
    with Server("disk1") as node:
        node.start().store_encrypted()
        assert node.terminate() == 0
        (node.disks[0] / MARK).write_text(mark)
        assert node.start().has_encrypted()


def test_a_given_master_key_and_password_are_not_stored():
    with Server("disk1", BUCKETS_MASTER_KEYS="5a" * 32) as node:
        node.secret_key = "only-in-the-environment"
        node.start().store_encrypted()
        assert node.terminate() == 0 and not node.has_on_disks(node.secret_key.encode())
        node.variables = {}
        with pytest.raises(ClientError, match="master key"):
            node.start().has_encrypted()


def test_a_folder_of_minio_is_refused_before_anything_is_written():
    with Server("disk{1...4}") as node:
        node.disks[0].mkdir()
        (node.disks[2] / ".minio.sys").mkdir(parents=True)
        before = {path: path.stat().st_mtime_ns for path in node.directory.rglob("*")}
        assert "bucketsctl migrate --from-disks" in node.refusal()
        assert {path: path.stat().st_mtime_ns for path in node.directory.rglob("*")} == before


def test_a_folder_that_minio_would_take_for_a_bucket_is_refused(tmp_path):
    (tmp_path / ".minio.sys").mkdir()
    with Server(str(tmp_path / "buckets/data")) as node:
        assert f"such as {tmp_path}/_buckets" in node.refusal()
        assert not (tmp_path / "buckets").exists()
    with Server(str(tmp_path / "_buckets")) as node:
        node.start()
        assert (tmp_path / "_buckets/.buckets.sys/format.json").exists()


def test_other_files_are_left_alone_and_a_second_process_is_refused():
    with Server("disk1") as node:
        (node.disks[0] / "lost+found").mkdir(parents=True)
        (node.disks[0] / "notes").write_text("mine")
        node.start().store_encrypted()
        assert "in use by another process" in node.refusal()
        assert node.has_encrypted() and (node.disks[0] / "notes").read_text() == "mine"
        assert "other files, such as notes:" in node.log()


@pytest.mark.parametrize("written", [MARK, ".buckets.sys", ".buckets.sys/format.json", ".buckets.sys/master.keys"])
def test_a_first_start_that_is_killed_is_repeated(written):
    with Server("disk{1...2}") as node:
        node.spawn()
        while not (node.disks[0] / written).exists() and "serving" not in node.log():
            node.check_alive()
            time.sleep(0.0005)
        node.kill()
        node.start().store_encrypted()
        assert node.has_encrypted() and not list(node.directory.glob(f"*/{MARK}"))


def test_certificates_make_both_addresses_https():
    with Server("data") as node:
        authority, console = Authority(node.directory), f"127.0.0.1:{free_port()}"
        (certs := node.directory / "certs").mkdir()
        for file, name in zip(authority.issue("node"), ["public.crt", "private.key"], strict=True):
            file.rename(certs / name)
        node.arguments = ["--certs-dir", certs, "--console-address", console]
        node.spawn()
        wait_until(lambda: f"serves S3 at https://{node.host}:{node.port}" in node.log(), tell=node.log_tail)
        for address in (f"{node.host}:{node.port}", console):
            node.tool("curl", "-f", "--cacert", authority.pem, f"https://{address}/minio/health/live")
        assert node.ask("/minio/health/live")[0] != 200


@pytest.mark.long
@pytest.mark.seconds(400)
def test_one_folder_grows_to_four_and_may_then_be_lost():
    with Server("disk1") as node:
        node.start().store_encrypted()
        for disk in node.disks[1:]:
            disk.mkdir()
        node.beside("disk", "add", *node.disks[1:], "--disks", node.disks[0], "--wait")
        large = os.urandom(64 << 20)
        node.client().put_object(Bucket="kept", Key="large", Body=large)
        download, received = node.client().get_object(Bucket="kept", Key="large")["Body"], bytearray()

        def waits_for_the_download():
            received.extend(download.read(16384))
            return "the change of the code waits for downloads" in node.beside("info", check=False)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            recode = ["set", "recode", "2+2", "--wait"]
            recoded = pool.submit(run, "bucketsctl", *recode, check=True, timeout=240, environment=node.environment())
            wait_until(waits_for_the_download, 180, node.info)
            # The command prints a reason only if the reason lasts.
            time.sleep(7)
            assert received + download.read() == large
        for reason in ["uploads that may have begun with the old code", "downloads that may still read the old chunks"]:
            assert f"the change of the code: waits for {reason}\n" in recoded.result().stderr
        wait_until((node.disks[3] / ".buckets.sys/master.keys").exists)
        assert node.terminate() == 0
        # The first command still works.
        assert node.start().has_encrypted()
        assert node.terminate() == 0
        shutil.rmtree(node.disks[0])
        node.folders = [node.pattern]
        assert node.start().has_encrypted()


@pytest.mark.long
def test_a_single_node_gets_a_cluster_file_and_keeps_its_master_key():
    with Server("disk{1...2}") as node:
        node.start().store_encrypted()
        file = node.directory / "cluster.toml"
        node.beside("node", "name", f"127.0.0.1:{free_port()}", "--disks", *node.folders, "--out", file)
        assert node.terminate() == 0
        node.arguments = ["--cluster", file]
        assert node.start().has_encrypted()


def test_a_failed_condition_of_a_head_request_has_no_description_as_at_minio():
    with Server("data") as node:
        s3 = node.start().client()
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="cat", Body=b"x")
        with Wire(node) as wire:
            failed = wire.request("HEAD", "/photos/cat", headers={"if-match": '"other"'})
            missing = wire.request("HEAD", "/photos/dog")
    assert (failed.status, failed.headers["x-minio-error-desc"]) == (412, None)
    assert missing.headers["x-minio-error-code"] == "NoSuchKey"
