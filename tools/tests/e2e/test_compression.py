"""Compressed buckets: clients see the same as always, and less is written to the disks."""

import json

import pytest

from bodies import KIB, MIB, assert_same, body, md5

SIZE = 2 * MIB + 12_345


def text(size, seed=0):
    line = "".join(f"{seed + number:012} GET /photos/{number % 7}.jpg 200\n" for number in range(2000)).encode()
    return (line * (size // len(line) + 1))[:size]


def written(server):
    return server.metric("buckets_disk_block_write_bytes_total")


def compress(server, bucket, *arguments):
    done = server.control("bucket", "compression", bucket, *arguments)
    assert done.returncode == 0, done
    return done.stdout


@pytest.fixture
def logs(server, bucket):
    compress(server, bucket, "on")
    return bucket


def test_text_takes_less_space_until_compression_is_turned_off(server, s3, logs):
    data, random = text(SIZE), body(SIZE, "random")
    sizes = {}
    for key, content in {"a.log": data, "a.jpg": data, "random.log": random}.items():
        before = written(server)
        kind = "image/jpeg" if key.endswith("jpg") else "text/plain"
        assert s3.put_object(Bucket=logs, Key=key, Body=content, ContentType=kind)["ETag"] == f'"{md5(content)}"'
        sizes[key] = written(server) - before
    # With the parity at least twice the size, and more if a disk is slow just then.
    assert sizes["a.log"] < SIZE < 2 * SIZE <= min(sizes["random.log"], sizes["a.jpg"]), sizes
    got = s3.get_object(Bucket=logs, Key="a.log")
    assert (got["ContentLength"], got.get("ContentEncoding"), got["ETag"]) == (SIZE, None, f'"{md5(data)}"')
    assert_same(got["Body"].read(), data)
    assert_same(s3.get_object(Bucket=logs, Key="random.log")["Body"].read(), random)
    assert {entry["Size"] for entry in s3.list_objects_v2(Bucket=logs)["Contents"]} == {SIZE}

    assert "not compressed" in compress(server, logs, "off")
    before = written(server)
    s3.put_object(Bucket=logs, Key="b.log", Body=data)
    assert written(server) - before >= 2 * SIZE
    assert_same(s3.get_object(Bucket=logs, Key="a.log")["Body"].read(), data)


@pytest.mark.parametrize("encryption", [{}, {"ServerSideEncryption": "AES256"}])
def test_ranges_parts_copies_and_appends(server, s3, logs, encryption):
    parts, bodies = [], [text(5 * MIB + 1, 1), body(5 * MIB, 2), text(300_000, 3)]
    before = written(server)
    upload = s3.create_multipart_upload(Bucket=logs, Key="k", ContentType="text/plain", **encryption)["UploadId"]
    for number, data in enumerate(bodies, 1):
        part = s3.upload_part(Bucket=logs, Key="k", UploadId=upload, PartNumber=number, Body=data)
        assert part["ETag"] == f'"{md5(data)}"'
        parts.append({"PartNumber": number, "ETag": part["ETag"]})
    # Without compression twice the size, because the parity is as large as the data.
    assert written(server) - before < 2 * sum(map(len, bodies)) - 2 * MIB
    listed = s3.list_parts(Bucket=logs, Key="k", UploadId=upload)["Parts"]
    assert [part["Size"] for part in listed] == [len(data) for data in bodies]
    s3.complete_multipart_upload(Bucket=logs, Key="k", UploadId=upload, MultipartUpload={"Parts": parts})
    whole = b"".join(bodies)
    s3.copy_object(Bucket=logs, Key="copy", CopySource=f"{logs}/k")
    more = text(200 * KIB, 4)
    s3.put_object(Bucket=logs, Key="copy", Body=more, WriteOffsetBytes=len(whole))
    for key, expected in {"k": whole, "copy": whole + more}.items():
        assert s3.head_object(Bucket=logs, Key=key)["ContentLength"] == len(expected)
        assert_same(s3.get_object(Bucket=logs, Key=key)["Body"].read(), expected)
        edges = [0, 128 * KIB, 3 * MIB, len(bodies[0]), len(whole) - 300_000, len(whole), len(expected)]
        for edge in edges:
            first, last = max(0, edge - 10), min(len(expected), edge + 200_000) - 1
            got = s3.get_object(Bucket=logs, Key=key, Range=f"bytes={first}-{last}")["Body"].read()
            assert_same(got, expected[first : last + 1], f"{key} from {first}")


def test_the_setting_is_exported_and_applied(server, s3, bucket, tmp_path):
    compress(server, bucket, "on", "--suffix", ".log,.csv")
    exported = json.loads(server.control("export", check=True).stdout)
    found = exported["buckets"][bucket]
    assert found["compression"] == {"suffixes": [".log", ".csv"], "types": []}
    file = tmp_path / "buckets.json"
    file.write_text(json.dumps({"buckets": {bucket: found}}))
    assert "nothing to change" in server.control("apply", file, check=True).stdout
    compress(server, bucket, "off")
    assert f"bucket {bucket}: compression" in server.control("apply", file, check=True).stdout
    assert json.loads(server.control("bucket", "compression", bucket, "--json", check=True).stdout) == found["compression"]


def test_gzip_answers_are_set_by_themselves_and_exported(server, s3, bucket, tmp_path):
    def setting():
        return json.loads(compress(server, bucket, "--json"))

    assert "gzip" in compress(server, bucket, "--gzip", "on")
    assert setting() == {"suffixes": [], "types": [], "gzip": True}
    compress(server, bucket, "on", "--suffix", ".log")
    both = {"suffixes": [".log"], "types": [], "gzip": True}
    assert setting() == both
    s3.put_object(Bucket=bucket, Key="a.log", Body=text(50 * KIB), ContentType="text/plain")
    assert s3.get_object(Bucket=bucket, Key="a.log")["Body"].read() == text(50 * KIB)

    found = json.loads(server.control("export", check=True).stdout)["buckets"][bucket]
    file = tmp_path / "buckets.json"
    file.write_text(json.dumps({"buckets": {bucket: found}}))
    compress(server, bucket, "--gzip", "off")
    assert setting() == {"suffixes": [".log"], "types": []}
    server.control("apply", file, check=True)
    assert setting() == both
