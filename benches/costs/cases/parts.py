"""Multipart uploads, and objects that consist of many parts."""

import base64
import random
import zlib

from comparison import memory, servers
from comparison.measurement import tell

from ..run import Run
from ..work import KIB, KMS, MIB, SMALL, SSE_S3, each, random_bytes, repeat

PART_BYTES = 5 * MIB


def large_parts(run: Run, n: int) -> None:
    s3 = run.start_with_bucket().s3
    body = random_bytes(PART_BYTES)
    upload = s3.begin_upload("/one/big")
    with run.meter("UploadPart, per MiB", n * PART_BYTES / MIB):
        etags = each(lambda i: s3.put_part("/one/big", upload, i + 1, body), range(n))
    with run.meter("CompleteMultipartUpload, per part", n):
        s3.complete_upload("/one/big", upload, etags)
    chooser = random.Random(3)
    with run.meter("Parquet reader: HEAD, footer, 8 ranges of 256 KiB", 20):
        for _ in range(20):
            s3.call("HEAD", "/one/big")
            s3.call("GET", "/one/big", headers={"range": "bytes=-65536"})
            each(lambda first: s3.get_range("/one/big", first, 256 * KIB), chooser.sample(range(n * PART_BYTES - MIB), 8))

    def copy(name: str, size: int) -> None:
        target = s3.begin_upload("/one/copy")
        count = n * PART_BYTES // size

        def copy_part(index: int) -> str:
            source = {"x-amz-copy-source": "/one/big", "x-amz-copy-source-range": f"bytes={index * size}-{(index + 1) * size - 1}"}
            return s3.put_part("/one/copy", target, index + 1, headers=source)

        with run.meter(f"UploadPartCopy of {name}, per MiB", count * size / MIB):
            s3.complete_upload("/one/copy", target, each(copy_part, range(count)))

    copy("whole parts", PART_BYTES)
    copy("other ranges", 8 * MIB)


def many_parts(run: Run, n: int) -> None:
    s3 = run.start_with_bucket().s3
    upload = s3.begin_upload("/one/big")
    with run.meter("UploadPart of 1 KiB, n parts", n):
        each(lambda i: s3.put_part("/one/big", upload, i + 1, SMALL), range(n))
    with run.meter("ListParts, per part", 3 * n):
        assert repeat(lambda: s3.pages("/one/big", {"uploadId": upload}).count(b"<Part>"), 3, 1) == [n] * 3
    with run.meter("AbortMultipartUpload, per part", n):
        s3.call("DELETE", "/one/big", {"uploadId": upload})
    with run.meter("CreateMultipartUpload", n):
        each(lambda i: s3.begin_upload(f"/one/k{i}"), range(n))
    with run.meter("ListMultipartUploads, per upload", 3 * n):
        assert repeat(lambda: s3.pages("/one", {"uploads": ""}).count(b"<Upload>"), 3, 1) == [n] * 3
    with run.meter("ListMultipartUploads of one key among n", 50):
        repeat(lambda: s3.get("/one", {"uploads": "", "prefix": f"k{n - 1}"}), 50)


def long_manifests(run: Run, n: int) -> None:
    """Encrypted appends are not joined, so they give an object many parts in little space."""
    s3 = run.start_with_bucket(variables=KMS).s3
    body = random_bytes(16 * KIB)
    s3.put("/one/big", body, SSE_S3)
    with run.meter("append of 16 KiB, n parts", n):
        each(lambda i: s3.put("/one/big", body, {"x-amz-write-offset-bytes": (i + 1) * len(body)}), range(n), 1)
    with run.meter("HEAD of an object of n parts", 100):
        repeat(lambda: s3.call("HEAD", "/one/big"), 100)
    with run.meter("range of 16 KiB in an object of n parts", 100):
        each(lambda i: s3.get_range("/one/big", i * n // 100 * len(body), len(body)), range(100))
    with run.meter("PutObjectTagging of an object of n parts", 20):
        each(lambda i: s3.put_tags("/one/big", {"k": i}), range(20), 1)


def huge_objects(run: Run, n: int) -> None:
    """Repeated reads of an object of two parts and of an object of n parts, on a node that sizes its caches for 2 GiB of memory.

    `aws s3 cp` makes 6,000 parts of 48 GiB. The parts here are zeroes and are compressed, so they need no space.
    """
    try:
        control_group = run.enter_context(memory.limited(2048))
    except memory.NotAllowed as error:
        tell(f"{error} The case huge_objects is left out.")
        return
    store = run.start_with(servers.Setup(one_folder=True, flags=("--cores=2",), control_group=control_group))
    s3 = store.s3
    s3.create_bucket("one")
    store.ctl("bucket", "compression", "one", "on")
    # Without MD5, the upload takes far less time.
    store.ctl("bucket", "etags", "one", "crc64nvme")
    body = bytes(PART_BYTES)
    checksum = base64.b64encode(zlib.crc32(body).to_bytes(4)).decode()

    def upload_and_read(name: str, parts: int) -> None:
        path = f"/one/{name}.txt"
        upload = s3.begin_upload(path, {"x-amz-checksum-algorithm": "CRC32"})
        etags = each(lambda i: s3.put_part(path, upload, i + 1, body, {"x-amz-checksum-crc32": checksum}), range(parts))
        s3.complete_upload(path, upload, etags, f"<ChecksumCRC32>{checksum}</ChecksumCRC32>")
        requests = {
            "HEAD": lambda: s3.call("HEAD", path),
            "last 1,000 bytes": lambda: s3.call("GET", path, headers={"range": "bytes=-1000"}),
        }
        for what, request in requests.items():
            repeat(request, 300)
            with run.meter(f"{what} of an object of {name} parts of 5 MiB", 1200):
                repeat(request, 1200)

    upload_and_read("two", 2)
    upload_and_read("n", n)
