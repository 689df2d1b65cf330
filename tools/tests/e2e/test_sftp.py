"""SFTP with real clients and with single packets. S3 tells what is stored."""

import io
import itertools
import json
import os
import random
import struct

import paramiko
import pytest

from bodies import MIB, assert_same, body
from bucketsd import wait_until
from server_command import Server
from sftp_clients import (
    APPEND,
    CREATE,
    DENIED,
    END,
    EXCLUSIVE,
    FAILURE,
    MISSING,
    OK,
    READ,
    TRUNCATE,
    UNSUPPORTED,
    WRITE,
    Raw,
    Sftp,
    stored,
    text,
    uploads,
)

LARGE = body(11 * MIB + 7, "sftp")
NAMES = itertools.count()


@pytest.fixture(scope="module", params=["minio", pytest.param("aws", marks=pytest.mark.long)])
def sftp(request):
    with Server("data") as node:
        node.configure('[audit]\nlog = "all"\nfile = "audit.log"\n')
        node.arguments += ["--cores", "2", "--compatibility", request.param, "--sse-c-over-http"]
        sftp = Sftp(node)
        node.start()
        yield sftp
        assert "ERROR" not in node.log() and node.metric("s3_panics_total") == 0, node.log_tail()
        wait_until(lambda: node.metric("buckets_sftp_sessions") + node.metric("buckets_sftp_buffer_bytes") == 0)


@pytest.fixture
def s3(sftp):
    return sftp.node.client()


@pytest.fixture
def bucket(s3):
    name = f"sftp-{next(NAMES)}"
    s3.create_bucket(Bucket=name)
    return name


def plant(folder, files):
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    return folder


def files_in(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_openssh_stores_and_fetches_a_tree(sftp, s3, tmp_path):
    files = {"empty": b"", "a b+%ü&<.txt": b"odd", "sub/one part": LARGE[: 5 * MIB], "sub/large": LARGE}
    plant(tmp_path / "tree", files)
    listed = sftp.batch("mkdir /by-openssh", "cd /by-openssh", f"put -pr {tmp_path}/tree", "ls -l tree/sub", f"get -r tree {tmp_path}/back")
    assert stored(s3, "by-openssh") == {"tree/": b"", "tree/sub/": b""} | {f"tree/{name}": data for name, data in files.items()}
    assert files_in(tmp_path / "back") == files and f" {len(LARGE)} " in listed
    assert s3.head_object(Bucket="by-openssh", Key="tree/a b+%ü&<.txt")["ContentType"] == "text/plain"
    (tmp_path / "begun").write_bytes(LARGE[:1234567])
    sftp.batch(f"reget /by-openssh/tree/sub/large {tmp_path}/begun")
    assert_same((tmp_path / "begun").read_bytes(), LARGE)
    sftp.batch(f"reput {tmp_path}/begun /by-openssh/tree/sub/one\\ part", succeeds=False)
    assert_same(stored(s3, "by-openssh")["tree/sub/one part"], LARGE[: 5 * MIB])


def test_scp_replaces_a_longer_file(sftp, s3, bucket, tmp_path):
    s3.put_object(Bucket=bucket, Key="file", Body=b"a longer text")
    plant(tmp_path, {"file": b"short"})
    sftp.scp("-p", tmp_path / "file", f"127.0.0.1:/{bucket}/")
    sftp.scp("-p", f"127.0.0.1:/{bucket}/file", tmp_path / "back")
    assert stored(s3, bucket) == {"file": b"short"} and (tmp_path / "back").read_bytes() == b"short"


def test_paramiko_stores_and_fetches(sftp, s3, bucket, tmp_path):
    data = LARGE[: 2 * MIB + 7]
    with sftp.paramiko() as client:
        client.put(plant(tmp_path, {"file": data}) / "file", f"/{bucket}/a/file")
        client.get(f"{bucket}/a/../a/./file", tmp_path / "back")
        modified = s3.head_object(Bucket=bucket, Key="a/file")["LastModified"].timestamp()
        assert client.stat(f"/{bucket}/a/file").st_mtime == client.listdir_attr(f"/{bucket}/a")[0].st_mtime == modified
        assert bucket in client.listdir("/") and client.normalize("../x.y/..") == "/"
        for mode in ("a", "r+"):
            with pytest.raises(OSError, match="only written as a whole"):
                client.open(f"/{bucket}/a/file", mode)
    assert stored(s3, bucket) == {"a/file": data} and (tmp_path / "back").read_bytes() == data


def test_rclone_syncs_with_its_defaults(sftp, s3, bucket, tmp_path):
    files = {"large": LARGE[: 6 * MIB], **{f"folder {number % 3}/{number}": body(number * 999, number) for number in range(12)}}
    login = {"HOST": "127.0.0.1", "PORT": str(sftp.port), "USER": sftp.node.access_key, "KEY_FILE": str(sftp.key)}
    variables = {f"RCLONE_SFTP_{name}": value for name, value in login.items()}

    def rclone(*arguments):
        assert "ERROR" not in sftp.run("rclone", *arguments, variables=variables)

    rclone("sync", plant(tmp_path, files), f":sftp:/{bucket}/copy")
    (tmp_path / "large").unlink()
    rclone("sync", plant(tmp_path, {"folder 0/0": b"new"}), f":sftp:/{bucket}/copy")
    rclone("check", "--download", tmp_path, f":sftp:/{bucket}/copy")
    rclone("move", f":sftp:/{bucket}/copy/folder 1/1", f":sftp:/{bucket}/moved")
    expected = {f"copy/{name}": data for name, data in files_in(tmp_path).items()}
    expected["moved/1"] = expected.pop("copy/folder 1/1")
    assert {key: data for key, data in stored(s3, bucket).items() if not key.endswith("/")} == expected
    rclone("purge", f":sftp:/{bucket}/copy")
    assert list(stored(s3, bucket)) == ["moved/", "moved/1"]


@pytest.mark.long
def test_restic_reads_through_s3_what_it_has_written_over_sftp(sftp, bucket, tmp_path):
    files = {"large": LARGE, "sub/small": b"small"}
    variables = {"RESTIC_PASSWORD": "secret", "AWS_ACCESS_KEY_ID": sftp.node.access_key, "AWS_SECRET_ACCESS_KEY": sftp.node.secret_key}
    command = " ".join(["sftp.command=ssh", *sftp.options(), "127.0.0.1 -s sftp"])
    over_sftp = ["--no-cache", "-r", f"sftp:127.0.0.1:/{bucket}/repository", "-o", command]
    source = plant(tmp_path / "source", files)
    for step in (["init"], ["backup", source], ["backup", source / "sub"], ["forget", "--prune", "latest"], ["check", "--read-data"]):
        sftp.run("restic", *over_sftp, *step, variables=variables)
    over_s3 = ["--no-cache", "-r", f"s3:{sftp.node.endpoint}/{bucket}/repository"]
    sftp.run("restic", *over_s3, "restore", "latest", "--target", tmp_path / "back", variables=variables)
    assert files_in(tmp_path / "back" / source.relative_to("/")) == files


def test_a_user_who_may_only_upload(sftp, s3, bucket, tmp_path):
    keys = sftp.new_user(f"{bucket}-user", {"Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/in/*"})
    file = plant(tmp_path, {"file": b"new"}) / "file"
    for key in ("in/secret", "in/by scp"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"older text")
    sftp.batch("ls", f"put {file} /{bucket}/in/", f"cd /{bucket}/in/deep/", f"put -p {file}", user=keys[0])
    sftp.scp("-p", file, f"127.0.0.1:/{bucket}/in/by scp", user=keys[0])
    with sftp.paramiko(*keys) as client:
        assert client.put(file, f"/{bucket}/in/confirmed").st_size == 3
        secret = f"/{bucket}/in/secret"
        for request, *arguments in (
            (client.put, file, f"/{bucket}/elsewhere"),
            (client.stat, secret),
            (client.open, f"/{bucket}/in/confirmed"),
            (client.listdir, f"/{bucket}/in"),
            (client.remove, secret),
            (client.posix_rename, secret, f"/{bucket}/in/taken"),
        ):
            with pytest.raises(PermissionError):
                request(*arguments)
    with sftp.raw(*keys) as raw:
        # Nobody tells this user whether the old object is longer.
        handle = raw.open(secret, WRITE | CREATE)
        assert (raw.write(handle, 0, b"new"), raw.close(handle)) == (OK, FAILURE)
    new = dict.fromkeys(["in/file", "in/deep/file", "in/by scp", "in/confirmed"], b"new")
    assert stored(s3, bucket) == {"in/secret": b"older text"} | new and uploads(s3, bucket) == []


def test_a_user_who_may_list_but_not_read(sftp, s3, bucket):
    keys = sftp.new_user(f"{bucket}-user", {"Action": "s3:ListBucket", "Resource": f"arn:aws:s3:::{bucket}"})
    s3.put_object(Bucket=bucket, Key="a/file", Body=b"four")
    with sftp.paramiko(*keys) as client:
        assert client.stat(f"/{bucket}/a/file").st_size == 4 and client.listdir("/") == [bucket]
        with pytest.raises(FileNotFoundError):
            client.stat(f"/{bucket}/a/fi")


def test_policies_and_the_audit_log_see_the_client(sftp, s3, bucket):
    def allow(prefix, network):
        condition = {"IpAddress": {"aws:SourceIp": network}, "Bool": {"aws:SecureTransport": "true"}}
        return {"Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/{prefix}", "Condition": condition}

    keys = sftp.new_user(f"{bucket}-user", allow("near", "127.0.0.1/32"), allow("far", "192.0.2.0/24"))
    sftp.refuses(keys[0], "a wrong password")
    with sftp.raw(*keys) as raw:
        assert (raw.open(f"/{bucket}/far"), raw.close(raw.open(f"/{bucket}/near"))) == (DENIED, OK)
        client = "{}:{}".format(*raw.transport.sock.getsockname())
        sftp.node.control("key", "disable", keys[0], check=True)
        assert raw.open(f"/{bucket}/near") == DENIED
        wait_until(lambda: not raw.transport.is_active())
    sftp.refuses(*keys)
    log = sftp.node.directory / "audit.log"
    wait_until(lambda: f'"client":"{client}","auth":"failed"' in log.read_text())
    lines = [line for line in map(json.loads, log.read_text().splitlines(keepends=True)[:-1]) if line.get("accessKey") == keys[0]]
    assert [(line["operation"], line["status"]) for line in lines[:2]] == [("SftpLogin", 403), ("SftpLogin", 200)]
    assert {line["client"] for line in lines[1:]} == {client} and "CompleteMultipartUpload" in {line["operation"] for line in lines}
    assert not any(secret in log.read_text() + sftp.node.log() for secret in (keys[1], "a wrong password"))


def test_the_audit_log_has_both_keys_of_a_rename(sftp, s3, bucket):
    def renames():
        lines = map(json.loads, (sftp.node.directory / "audit.log").read_text().split("\n")[:-1])
        return [line for line in lines if line["operation"] == "RenameObject" and line["bucket"] == bucket]

    s3.put_object(Bucket=bucket, Key="old name")
    with sftp.paramiko() as client:
        client.rename(f"/{bucket}/old name", f"/{bucket}/new")
    wait_until(renames)
    assert [(line["key"], line.get("details")) for line in renames()] == [("new", {"renameSource": "old name"})]


def test_a_full_bucket_fails_the_upload(sftp, s3, bucket, tmp_path):
    sftp.node.control("bucket", "quota", bucket, "--size", "1MiB", check=True)
    sftp.scp(plant(tmp_path, {"large": LARGE}) / "large", f"127.0.0.1:/{bucket}/", succeeds=False)
    assert stored(s3, bucket) == {} and uploads(s3, bucket) == []
    with sftp.raw() as raw:
        handle = raw.open(f"/{bucket}/large")
        assert max(raw.write(handle, 0, LARGE), raw.close(handle)) == FAILURE


def test_a_file_with_a_key_of_its_owner_can_be_removed_but_not_read(sftp, s3, bucket):
    for key in ("sealed", "both", "both/x"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"12345", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
    with sftp.paramiko() as client:
        with pytest.raises(OSError, match="400"):
            client.open(f"/{bucket}/sealed")
        with pytest.raises(OSError, match="not a folder"):
            client.rmdir(f"/{bucket}/sealed")
        for key in ("sealed", "both"):
            assert client.stat(f"/{bucket}/{key}").st_size == 5
            client.remove(f"/{bucket}/{key}")
    keys = sftp.new_user(bucket, {"Action": ["s3:GetObject", "s3:DeleteObject"], "Resource": f"arn:aws:s3:::{bucket}/*"})
    with sftp.paramiko(*keys) as client:
        client.remove(f"/{bucket}/both/x")
    assert stored(s3, bucket) == {}


def test_paramiko_notices_a_failed_upload_over_a_file_of_the_same_size(sftp, s3, bucket):
    def abort_upload(*_):
        (upload,) = s3.list_multipart_uploads(Bucket=bucket)["Uploads"]
        s3.abort_multipart_upload(Bucket=bucket, Key="file", UploadId=upload["UploadId"])

    s3.put_object(Bucket=bucket, Key="file", Body=b"old")
    with sftp.paramiko() as client:
        with pytest.raises(OSError, match="was not stored: NoSuchUpload"):
            client.putfo(io.BytesIO(b"new"), f"/{bucket}/file", callback=abort_upload)
        assert client.stat(f"/{bucket}/file").st_size == 3 and stored(s3, bucket) == {"file": b"old"}
        client.putfo(io.BytesIO(b"new"), f"/{bucket}/file")
    assert stored(s3, bucket) == {"file": b"new"}


CHANGE = WRITE | CREATE
# Flags, then writes as (offset, bytes) or new sizes, and the object afterwards. None: it is still b"012345".
WRITES = {
    "in order": (CHANGE | TRUNCATE, [(0, b"ab"), (2, b"c")], b"abc"),
    "backwards": (CHANGE | TRUNCATE, [(4, b"e"), (2, b"cd"), (0, b"ab")], b"abcde"),
    "nothing": (CHANGE | TRUNCATE, [], b""),
    "gap": (CHANGE | TRUNCATE, [(0, b"a"), (2, b"c")], b"a\0c"),
    "gap after a cut": (CHANGE, [0, (0, b"a"), (2, b"c"), 4], b"a\0c\0"),
    "gap over old bytes": (CHANGE, [(0, b"a"), (2, b"cdefg")], None),
    "gap over old bytes after a cut": (CHANGE, [3, (0, b"a"), (2, b"c")], None),
    "overlap": (CHANGE | TRUNCATE, [(0, b"ab"), (1, b"x"), (2, b"c")], None),
    "overlap ahead": (CHANGE | TRUNCATE, [(2, b"cd"), (3, b"x"), (0, b"ab")], None),
    "overlap from before": (CHANGE | TRUNCATE, [(2, b"cd"), (0, b"abx")], None),
    "too far ahead": (CHANGE | TRUNCATE, [(8 * MIB, b"x"), (0, bytes(8 * MIB))], None),
    "last offset": (CHANGE | TRUNCATE, [(2**64 - 1, b"xx")], None),
    "covers the old bytes": (CHANGE, [(0, b"abcdef")], b"abcdef"),
    "leaves old bytes": (CHANGE, [(0, b"abc")], None),
    "only opened": (CHANGE, [], None),
    "resumed": (WRITE, [(6, b"67")], None),
    "cut afterwards": (CHANGE, [(0, b"abc"), 3], b"abc"),
    "cut before": (CHANGE, [0, (0, b"abc")], b"abc"),
    "cut into new bytes": (CHANGE, [(0, b"abcdefg"), 3], None),
    "shorter than announced": (CHANGE | TRUNCATE, [4, (0, b"abc")], b"abc\0"),
    "shorter than announced, over old bytes": (CHANGE, [4, (0, b"abc")], None),
}


def test_only_whole_files_are_written(sftp, s3, bucket):
    with sftp.raw() as raw:
        for name, (flags, steps, expected) in WRITES.items():
            s3.put_object(Bucket=bucket, Key="file", Body=b"012345")
            handle = raw.open(f"/{bucket}/file", flags)
            for step in steps:
                raw.set_size(handle, step) if isinstance(step, int) else raw.write(handle, *step)
            assert stored(s3, bucket) == {"file": b"012345"}, name
            assert (raw.close(handle) == OK) == (expected is not None), name
            assert stored(s3, bucket) == {"file": b"012345" if expected is None else expected}, name
        assert raw.open(f"/{bucket}/file", CHANGE | APPEND) == UNSUPPORTED and raw.open(f"/{bucket}/new", WRITE) == MISSING
        assert raw.open(f"/{bucket}/file", CHANGE | EXCLUSIVE) == FAILURE
        first, second = (raw.open(f"/{bucket}/lock", CHANGE | EXCLUSIVE) for _ in range(2))
        assert (raw.write(first, 0, b"first"), raw.close(first), raw.close(second)) == (OK, OK, FAILURE)
        handle = raw.open(f"/{bucket}/ahead")
        assert raw.write(handle, MIB, LARGE[MIB : 8 * MIB]) == raw.write(handle, 0, LARGE[:MIB]) == raw.close(handle) == OK
    assert stored(s3, bucket) == {"file": b"012345", "lock": b"first", "ahead": LARGE[: 8 * MIB]} and uploads(s3, bucket) == []


# Writes as (offset, bytes) or new sizes.
HOLES = {
    "in the middle": [(0, b"a"), (MIB, b"b")],
    "at both ends": [(5, b"a"), 6 * MIB],
    "nothing else": [100],
    "longer than writes may be ahead": [(0, b"a"), (9 * MIB, b"b"), (2 * MIB, b"c")],
    "before much data": [(4096, LARGE)],
}


def test_holes_of_a_new_file_become_zeros(sftp, s3, bucket):
    with sftp.raw() as raw:
        for name, steps in HOLES.items():
            handle, expected = raw.open(f"/{bucket}/{name}"), io.BytesIO()
            for step in steps:
                offset, data = (step - 1, b"\0") if isinstance(step, int) else step
                assert (raw.set_size(handle, step) if isinstance(step, int) else raw.write(handle, *step)) == OK, name
                expected.seek(offset)
                expected.write(data)
            assert raw.close(handle) == OK, name
            assert_same(s3.get_object(Bucket=bucket, Key=name)["Body"].read(), expected.getvalue())


def test_zeros_are_limited_and_replace_nothing_without_truncation(sftp, s3, bucket):
    with sftp.raw() as raw:
        for step in (
            lambda handle: raw.set_size(handle, 5 << 40),
            lambda handle: raw.write(handle, 0, b"x") or raw.set_size(handle, (16 << 30) + 2),
            lambda handle: raw.write(handle, 2**64 - 1, b"x"),
        ):
            handle = raw.open(f"/{bucket}/huge")
            assert (step(handle), raw.close(handle)) == (FAILURE, FAILURE)
        handle = raw.open(f"/{bucket}/late")
        assert (raw.write(handle, 9 * MIB, b"b"), raw.write(handle, 0, b"a"), raw.close(handle)) == (OK, UNSUPPORTED, UNSUPPORTED)
        handle = raw.open(f"/{bucket}/raced", CHANGE)
        s3.put_object(Bucket=bucket, Key="raced", Body=b"other")
        assert (raw.write(handle, 1, b"a"), raw.close(handle)) == (OK, FAILURE)
        assert raw.write(raw.open(f"/{bucket}/raced", WRITE), len(b"other"), b"resumed") == UNSUPPORTED
    assert stored(s3, bucket) == {"raced": b"other"}
    (line,) = [line for line in sftp.node.log().splitlines() if f"/{bucket}/raced" in line]
    assert "WARN" in line and "was not stored" in line and "PreconditionFailed" in line


def test_a_preset_size_may_exceed_the_limit_for_holes(sftp, s3, bucket):
    if sftp.node.info()["sets"][0]["disks"][0]["freeBytes"] < 20 << 30:
        pytest.skip("the disk has no room for such a file")
    with sftp.raw() as raw:
        handle = raw.open(f"/{bucket}/preset")
        assert raw.set_size(handle, 17 << 30) == raw.write(handle, 0, b"abc") == raw.set_size(handle, 3) == raw.close(handle) == OK
    assert stored(s3, bucket) == {"preset": b"abc"}


def test_a_hole_over_bytes_that_were_not_truncated_is_refused_before_close(sftp, s3, bucket):
    s3.put_object(Bucket=bucket, Key="file", Body=b"old")
    with sftp.raw() as raw:
        for leave_hole in (lambda handle: raw.set_size(handle, MIB), lambda handle: raw.write(handle, 4, b"x")):
            handle = raw.open(f"/{bucket}/file", CHANGE)
            assert (raw.write(handle, 0, b"new"), leave_hole(handle), raw.close(handle)) == (OK, UNSUPPORTED, UNSUPPORTED)
        # The limit on holes also applies to a file that replaces an object.
        handle = raw.open(f"/{bucket}/file")
        assert (raw.write(handle, 17 << 30, b"x"), raw.close(handle)) == (FAILURE, FAILURE)
    assert stored(s3, bucket) == {"file": b"old"}


def test_zeros_do_not_stand_for_the_bytes_of_another_upload(sftp, s3, bucket):
    with sftp.raw() as raw:
        assert raw.write(raw.open(f"/{bucket}/resumed"), 0, b"abc") == OK
    wait_until(lambda: uploads(s3, bucket) == [])
    with sftp.raw() as raw:
        handle = raw.open(f"/{bucket}/resumed", CHANGE)
        assert (raw.write(handle, 3, b"def"), raw.close(handle)) == (UNSUPPORTED, UNSUPPORTED)
        # Two streams write one file, and the stream for the second half begins first.
        second = raw.open(f"/{bucket}/streams", CHANGE)
        assert raw.write(second, 9 * MIB, b"d") == OK
        assert raw.write(raw.open(f"/{bucket}/streams", CHANGE), 0, b"abc") == OK
        assert (raw.write(second, 9 * MIB + 1, b"e"), raw.close(second)) == (UNSUPPORTED, UNSUPPORTED)
        assert stored(s3, bucket) == {}
        # A client that begins anew may leave holes, and so may the first upload of a key.
        for key, flags in (("resumed", CHANGE | TRUNCATE), ("first", CHANGE)):
            handle = raw.open(f"/{bucket}/{key}", flags)
            assert raw.write(handle, 1, b"a") == raw.close(handle) == OK
    assert stored(s3, bucket) == {"resumed": b"\0a", "first": b"\0a"}


def test_packets_may_arrive_in_any_pieces(sftp, s3, bucket):
    writes = [(3, b"defg"), (0, b""), (0, b"abc"), (7, b"hi")]
    with sftp.raw() as raw:
        for step in (3, 7, 29, 1000):
            handle = text(raw.open(f"/{bucket}/{step}"))
            packets = [struct.pack(">BI", 6, 1) + handle + struct.pack(">Q", offset) + text(data) for offset, data in writes]
            packets[2] += b"padding"
            sent = b"".join(map(text, [*packets, struct.pack(">BI", 4, 1) + handle]))
            for at in range(0, len(sent), step):
                raw.channel.sendall(sent[at : at + step])
                # The server has taken the piece when it answers this.
                raw.transport.global_request("keepalive@openssh.com")
            assert [raw.receive()[2][:4] for _ in range(5)] == [bytes(4)] * 5
    assert list(stored(s3, bucket).values()) == [b"abcdefghi"] * 4


@pytest.mark.long
def test_encryption_and_locks_of_a_bucket_apply(sftp, s3, bucket, tmp_path):
    bucket += "-locked"
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=lock)
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    plant(tmp_path, {"large": LARGE})
    sftp.batch(f"cd {bucket}", "mkdir in", f"put {tmp_path}/large", "rename large in/large", f"get in/large {tmp_path}/back")
    found = s3.head_object(Bucket=bucket, Key="in/large")
    assert (found["ServerSideEncryption"], found["ObjectLockMode"]) == ("AES256", "GOVERNANCE")
    assert stored(s3, bucket) == {"in/": b"", "in/large": LARGE} and (tmp_path / "back").read_bytes() == LARGE


@pytest.mark.parametrize("end", ["connection", "channel"])
def test_a_file_that_is_not_closed_leaves_the_old_object(sftp, s3, bucket, end):
    s3.put_object(Bucket=bucket, Key="file", Body=b"old")
    with sftp.raw() as raw:
        assert raw.write(raw.open(f"/{bucket}/file"), 0, LARGE[: 6 * MIB]) == OK and uploads(s3, bucket) == ["file"]
        raw.transport.sock.shutdown(2) if end == "connection" else raw.channel.close()
        wait_until(lambda: uploads(s3, bucket) == [])
    assert stored(s3, bucket) == {"file": b"old"}


def test_a_download_never_mixes_two_objects(sftp, s3, bucket):
    s3.put_object(Bucket=bucket, Key="file", Body=LARGE)
    with sftp.raw() as raw:
        handle = raw.open(f"/{bucket}/file", READ)
        for offset, length in ((5 * MIB, 9), (0, 200_000), (200_000, 200_000), (len(LARGE) - 5, 9), (3, 1)):
            assert_same(raw.read(handle, offset, length), LARGE[offset : offset + length])
        assert raw.read(handle, len(LARGE), 1) == raw.read(handle, 2**64 - 1, 9) == END
        assert_same(raw.read(handle, 0, 2**32 - 1), LARGE[: 255 << 10])
        s3.put_object(Bucket=bucket, Key="file", Body=LARGE[::-1])
        assert raw.read(handle, 9 * MIB, 9) == raw.write(handle, 0, b"x") == raw.read(b"other", 0, 9) == FAILURE


def test_a_channel_that_is_closed_during_a_download_frees_its_memory(sftp, s3, bucket):
    s3.put_object(Bucket=bucket, Key="file", Body=LARGE)
    with sftp.raw() as raw:
        handle = raw.open(f"/{bucket}/file", READ)
        for offset in range(0, 8 * MIB, MIB // 8):
            raw.send(5, text(handle), struct.pack(">QI", offset, MIB // 8))
        wait_until(lambda: len(raw.channel.in_buffer) + raw.channel.in_window_sofar == raw.channel.in_window_size)
        raw.channel.close()
        wait_until(lambda: sftp.node.metric("buckets_sftp_buffer_bytes") == 0)
        assert raw.transport.is_active()


@pytest.mark.parametrize("versioning", [False, True])
def test_only_posix_rename_replaces(sftp, s3, bucket, versioning):
    if versioning:
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in ("a +%ü", "b", "c", "folder/d"):
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    with sftp.paramiko() as client:
        client.chdir(bucket)
        client.rename("a +%ü", "new/a+ %")
        client.posix_rename("b", "b")
        for rename, *paths in (
            (client.rename, "b", "c"),
            (client.posix_rename, "missing", "c"),
            (client.posix_rename, "folder", "other"),
            (client.posix_rename, "b", "folder"),
            (client.posix_rename, "b", "/other-bucket/b"),
        ):
            with pytest.raises(OSError):
                rename(*paths)
        assert stored(s3, bucket)["c"] == b"c"
        client.posix_rename("b", "c")
    assert stored(s3, bucket) == {"new/a+ %": "a +%ü".encode(), "c": b"b", "folder/d": b"folder/d"}


def test_a_rename_destroys_no_older_version(sftp, s3, bucket):
    def versions():
        return {(found["Key"], found["VersionId"], found["ETag"]) for found in s3.list_object_versions(Bucket=bucket)["Versions"]}

    for key in ("replaced", "deleted", "plain"):
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=bucket, Key="replaced", Body=b"newer")
    s3.delete_object(Bucket=bucket, Key="deleted")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    before = versions()
    # This user cannot see versions.
    keys = sftp.new_user(bucket, {"Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "Resource": f"arn:aws:s3:::{bucket}/*"})
    with sftp.paramiko(*keys) as client:
        client.chdir(bucket)
        for rename, *paths in (
            (client.rename, "replaced", "new"),
            (client.rename, "plain", "deleted"),
            (client.posix_rename, "plain", "replaced"),
        ):
            with pytest.raises(OSError, match="Switch on versioning"):
                rename(*paths)
        assert versions() == before
        client.rename("plain", "moved")
        before = versions()
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        client.rename("replaced", "new")
    assert stored(s3, bucket) == {"moved": b"plain", "new": b"newer"} and versions() > before


@pytest.mark.parametrize("versioning", [False, True])
def test_the_content_type_follows_a_rename(sftp, s3, bucket, versioning):
    if versioning:
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=bucket, Key="chosen.txt", ContentType="text/x-own")
    s3.put_object(Bucket=bucket, Key="page.txt", ContentType="text/plain", Metadata={"kept": "yes"})
    with sftp.paramiko() as client:
        client.chdir(bucket)
        client.putfo(io.BytesIO(LARGE[:200_000]), "prices.pdf.filepart")
        for paths in (("prices.pdf.filepart", "prices.pdf"), ("chosen.txt", "chosen.csv"), ("page.txt", "page.html")):
            client.rename(*paths)
    found = [s3.head_object(Bucket=bucket, Key=key) for key in ("prices.pdf", "chosen.csv", "page.html")]
    assert [one["ContentType"] for one in found] == ["application/pdf", "text/x-own", "text/html"]
    assert found[2]["Metadata"] == {"kept": "yes"} and stored(s3, bucket)["prices.pdf"] == LARGE[:200_000]


def test_a_long_listing_has_the_columns_of_ls(sftp, s3, bucket):
    for key in ("two words.csv", "folder/file"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"1,2")
    modified = s3.head_object(Bucket=bucket, Key="two words.csv")["LastModified"]
    assert [line.split(None, 8) for line in sftp.batch(f"cd {bucket}", "ls -l").splitlines()[2:]] == [
        ["drwxr-xr-x", "1", "0", "0", "0", "Jan", "1", "1970", "folder"],
        ["-rw-r--r--", "1", "0", "0", "3", f"{modified:%b}", str(modified.day), f"{modified:%H:%M}", "two words.csv"],
    ]


def test_a_file_can_be_put_into_a_folder_that_has_disappeared(sftp, s3, bucket, tmp_path):
    file = plant(tmp_path, {"file": b"new"}) / "file"
    sftp.batch(f"put {file} /{bucket}/put/", f"cd /{bucket}/cd/", f"put {file}")
    sftp.scp(file, f"127.0.0.1:/{bucket}/scp/")
    for command in (f"put {file} /{bucket}/put/file/", f"put {file} /no-bucket/folder/", f"cd /{bucket}/missing"):
        sftp.batch(command, succeeds=False)
    with sftp.paramiko() as client, pytest.raises(FileNotFoundError):
        client.listdir(f"/{bucket}/missing/")
    assert stored(s3, bucket) == dict.fromkeys(["put/file", "cd/file", "scp/file"], b"new")


def test_only_empty_folders_are_removed(sftp, s3, bucket):
    with sftp.paramiko() as client:
        client.chdir(bucket)
        client.mkdir("made")
        assert client.listdir("made") == []
        for key in ("made/file", "implied/deep/file", "odd//file"):
            s3.put_object(Bucket=bucket, Key=key)
        refused = [(client.rmdir, path) for path in ("made", "implied", "odd", "made/file", f"/{bucket}", "/")]
        refused += [(client.remove, "made"), (client.remove, "missing"), (client.mkdir, "implied"), (client.mkdir, "made/file")]
        refused += [(client.listdir, "missing"), (client.listdir, "/no-bucket"), (client.mkdir, f"/{bucket}")]
        for request, *arguments in [*refused, (client.open, "made", "w"), (client.open, "new/", "w"), (client.symlink, "made", "link")]:
            with pytest.raises(OSError):
                request(*arguments)
        assert list(stored(s3, bucket)) == ["implied/deep/file", "made/", "made/file", "odd//file"]
        s3.delete_object(Bucket=bucket, Key="odd//file")
        for folder in ("made", "implied/deep"):
            client.remove(f"{folder}/file")
            client.rmdir(folder)
        client.rmdir(f"/{bucket}")
    assert bucket not in [found["Name"] for found in s3.list_buckets()["Buckets"]]


def test_names_that_are_no_paths(sftp, s3, bucket):
    for key in ("a//b", "a/../b", "a/./b", "a/\0", "a/\ufffd", "a/ line\nfeed\x01 "):
        s3.put_object(Bucket=bucket, Key=key)
    with sftp.paramiko() as client:
        assert client.listdir(f"/{bucket}/a") == [" line\nfeed\x01 "]
        client.remove(f"/{bucket}/a/ line\nfeed\x01 ")
    with sftp.raw() as raw:
        assert raw.open(f"/{bucket}/".encode() + b"caf\xe9") == raw.open(f"/{bucket}/{'x' * 1025}") == FAILURE
        assert raw.open("/minio/health/live", READ) == raw.open("/buckets/console/index.html", READ) == MISSING


@pytest.mark.long
def test_a_listing_of_several_pages_with_long_names(sftp, bucket, s3):
    names = [f"{number:04}{'x' * 1000}" for number in range(1050)]
    for name in names:
        s3.put_object(Bucket=bucket, Key=name + ("/a" if name[3] == "7" else ""))
    assert sftp.batch(f"cd {bucket}", "ls -1").splitlines()[2:] == names


BAD_PACKETS = {
    "too long": struct.pack(">I", (256 << 10) + 1),
    "longest": b"\xff" * 4,
    "empty": text(b""),
    "unknown type": text(b"\x63\0\0\0\1"),
    "a reply": text(b"\x66\0\0\0\1" + text("1")),
    "second INIT": text(b"\1\0\0\0\3"),
    "cut": text(b"\x03\0\0"),
    "text longer than its packet": text(b"\x11\0\0\0\1\xff\xff\xff\xffabc"),
    "bytes longer than their WRITE": text(b"\6\0\0\0\1" + text("1") + bytes(8) + b"\0\0\0\4abc"),
    "WRITE without an offset": text(b"\6\0\0\0\1" + text("1")),
    "missing attributes": text(b"\x09\0\0\0\1" + text("/a") + b"\0\0\0\x0f"),
}


def test_a_bad_packet_ends_only_its_session(sftp, s3, bucket):
    before = sftp.node.metric("buckets_sftp_bad_packets_total")
    with sftp.raw() as bystander:
        kept = bystander.open(f"/{bucket}/kept")
        for name, packet in BAD_PACKETS.items():
            with sftp.raw() as raw:
                handle = raw.open(f"/{bucket}/{name}")
                # The server must not get to this CLOSE.
                raw.channel.sendall(packet + text(b"\4\0\0\0\x09" + text(handle)))
                assert raw.replies.read() == b"", name
                wait_until(lambda raw=raw: not raw.transport.is_active())
        assert bystander.close(kept) == OK
    wait_until(lambda: uploads(s3, bucket) == [])
    assert list(stored(s3, bucket)) == ["kept"] and sftp.node.metric("buckets_sftp_bad_packets_total") == before + len(BAD_PACKETS)


@pytest.mark.long
def test_damaged_requests_are_answered_or_end_their_session(sftp, bucket):
    chance = random.Random(1)
    path, attributes = text(f"/{bucket}/a/b"), struct.pack(">IQIIIII", 15, 1, 2, 3, 4, 5, 6)
    requests = {3: path + b"\0\0\0\x1a" + attributes, 5: text("1") + bytes(12), 6: text("1") + bytes(8) + text("data")}
    requests |= {9: path + attributes, 10: text("1") + attributes, 14: path + attributes, 18: path + path, 20: path + path}
    requests |= dict.fromkeys([7, 11, 13, 15, 16, 17, 19], path) | dict.fromkeys([4, 8, 12], text("1"))
    requests[200] = text("posix-rename@openssh.com") + path + path
    for _ in range(100):
        with sftp.raw() as raw:
            raw.open(f"/{bucket}/open")
            for _ in range(20):
                kind = chance.choice(list(requests))
                fields = bytearray(requests[kind])
                fields[chance.randrange(len(fields))] = chance.choice([0, 1, 47, 128, 255])
                sent = raw.send(kind, fields)
                length = raw.replies.read(4)
                if not length:
                    break
                assert struct.unpack(">BI", raw.replies.read(int.from_bytes(length, "big"))[:5])[1] == sent
    assert "panicked" not in sftp.node.log()


def test_bad_packets_of_ssh_end_only_their_connection(sftp):
    for packet in (b"\xff" * 64, os.urandom(300_000)):
        with sftp.connect() as ssh:
            transport = ssh.get_transport()
            try:
                transport.sock.sendall(packet)
            except OSError:
                pass
            wait_until(lambda transport=transport: not transport.is_active())
    sftp.batch("ls")


def test_a_session_gets_only_sftp_and_that_within_limits(sftp, bucket):
    with sftp.connect() as ssh:
        transport = ssh.get_transport()
        for request in (
            lambda: ssh.exec_command("true"),
            ssh.invoke_shell,
            lambda: transport.open_session().invoke_subsystem("other"),
            lambda: transport.open_channel("direct-tcpip", ("127.0.0.1", sftp.node.port), ("127.0.0.1", 1)),
            lambda: transport.request_port_forward("127.0.0.1", 0),
        ):
            with pytest.raises(paramiko.SSHException):
                request()
    with sftp.connect() as ssh:
        channels = [Raw(ssh).begin() for _ in range(8)]
        with pytest.raises(paramiko.ChannelException):
            Raw(ssh)
        handles = [raw.ask(11, text(bucket)) for raw in channels for _ in range(8)]
        assert all(isinstance(handle, bytes) for handle in handles) and channels[0].ask(11, text(bucket)) == FAILURE
        assert channels[0].close(handles[0]) == OK and isinstance(channels[1].ask(11, text(bucket)), bytes)
