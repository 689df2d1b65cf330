"""SFTP refuses what exceeds a quota or the disk at OPEN or WRITE, because many clients ignore the status of CLOSE."""

import itertools

import pytest
from botocore.exceptions import ClientError

from bodies import KIB, MIB, body
from server_command import Server
from sftp_clients import FAILURE, OK, Sftp, on_small_disk, stored, uploads

DATA = body(7 * MIB, "room")
NAMES = itertools.count()


@pytest.fixture(scope="module")
def sftp():
    with Server("data") as node:
        node.arguments += ["--cores", "2"]
        sftp = Sftp(node)
        node.start()
        yield sftp


def bucket_with_quota(sftp, *limits):
    name = f"room-{next(NAMES)}"
    sftp.node.client().create_bucket(Bucket=name)
    sftp.node.control("bucket", "quota", name, *limits, check=True)
    return name


def is_stored(raw, path, data):
    """Uploads a file. Its CLOSE must succeed if everything before has."""
    handle = raw.open(path)
    if handle == FAILURE:
        return False
    written = raw.write(handle, 0, data)
    assert raw.close(handle) == written
    return written == OK


@pytest.mark.parametrize("quota_mib", [1, 6])
def test_the_first_byte_beyond_a_quota_is_refused(sftp, quota_mib):
    bucket = bucket_with_quota(sftp, "--size", f"{quota_mib}MiB")
    fitting = DATA[: quota_mib * MIB]
    with sftp.raw() as raw:
        for go_beyond in (lambda file: raw.write(file, len(fitting), b"x"), lambda file: raw.set_size(file, len(fitting) + 1)):
            handle = raw.open(f"/{bucket}/file")
            assert (raw.write(handle, 0, fitting), go_beyond(handle), raw.close(handle)) == (OK, FAILURE, FAILURE)
        handle = raw.open(f"/{bucket}/hole")
        assert (raw.write(handle, len(fitting), b"x"), raw.close(handle)) == (FAILURE, FAILURE)
        assert is_stored(raw, f"/{bucket}/file", fitting) and raw.open(f"/{bucket}/more") == FAILURE
    assert stored(sftp.node.client(), bucket) == {"file": fitting} and uploads(sftp.node.client(), bucket) == []


def test_uploads_side_by_side_and_in_a_row_share_a_quota(sftp):
    bucket = bucket_with_quota(sftp, "--size", "1MiB")
    with sftp.raw() as first, sftp.raw() as second:
        kept, refused = first.open(f"/{bucket}/kept"), second.open(f"/{bucket}/refused")
        assert (first.write(kept, 0, DATA[: 600 * KIB]), second.write(refused, 0, DATA[: 600 * KIB])) == (OK, FAILURE)
        assert first.close(kept) == OK
        assert [is_stored(first, f"/{bucket}/{number}", DATA[: 100 * KIB]) for number in range(6)] == [True] * 4 + [False] * 2


def test_open_files_count_for_a_quota_of_objects(sftp):
    bucket = bucket_with_quota(sftp, "--objects", "2")
    with sftp.raw() as raw:
        first, second, third = (raw.open(f"/{bucket}/{number}") for number in range(3))
        assert (third, raw.close(first), raw.close(second)) == (FAILURE, OK, OK)


def test_the_buckets_of_a_user_share_its_quota(sftp):
    keys = sftp.new_user("limited", {"Action": "s3:*", "Resource": "*"})
    refused = sftp.node.control("user", "quota", "limited", "--size", "1MiB")
    assert refused.returncode == 1 and "would limit nothing" in refused.stderr and "--for-future-buckets" in refused.stderr
    assert sftp.node.control("user", "quota", "limited", check=True).stdout == "limited: unlimited\n"
    sftp.node.control("user", "quota", "limited", "--size", "1MiB", "--for-future-buckets", check=True)
    with sftp.paramiko(*keys) as client:
        client.mkdir("/first")
        client.mkdir("/second")
    with sftp.raw(*keys) as raw:
        assert [is_stored(raw, f"/{bucket}/file", DATA[: 600 * KIB]) for bucket in ("first", "second")] == [True, False]


def test_accepted_bytes_are_stored_although_others_have_filled_the_quota(sftp):
    bucket, s3 = bucket_with_quota(sftp, "--size", "1MiB"), sftp.node.client()
    with sftp.raw() as raw:
        handle = raw.open(f"/{bucket}/accepted")
        assert raw.write(handle, 0, DATA[: 600 * KIB]) == OK
        sftp.node.control("bucket", "quota", bucket, "--size", "1KiB", check=True)
        assert raw.close(handle) == OK
    # The header with which SFTP gets past the quota does nothing for other clients.
    s3.meta.events.register("before-sign.s3.PutObject", lambda request, **_: request.headers.add_header("x-buckets-quotas-checked", "true"))
    with pytest.raises(ClientError, match="Quota"):
        s3.put_object(Bucket=bucket, Key="other", Body=DATA[: 2 * KIB])
    assert stored(s3, bucket) == {"accepted": DATA[: 600 * KIB]}


def test_files_are_refused_before_the_disk_is_full():
    with on_small_disk() as sftp, sftp.raw() as raw:
        sftp.node.client().create_bucket(Bucket="bucket")
        count = next(number for number in itertools.count() if not is_stored(raw, f"/bucket/{number}", body(3 * MIB, number)))
        assert len(sftp.node.client().list_objects_v2(Bucket="bucket")["Contents"]) == count >= 3


def test_a_preset_size_does_not_take_the_disk_from_other_uploads():
    with on_small_disk() as sftp, sftp.raw() as raw:
        sftp.node.client().create_bucket(Bucket="bucket")
        for size in range(48 * MIB, 0, -MIB):
            handle = raw.open("/bucket/preset")
            if raw.set_size(handle, size) == OK:
                break
            raw.close(handle)
        assert size > 20 * MIB and is_stored(raw, "/bucket/file", DATA[: 4 * MIB])
