"""Zip archives of folders, as programs that read a stream and programs on Windows need them."""

import io
import random
import struct
import zipfile
import zlib


def download(wire, bucket):
    answer = wire.request("GET", f"/{bucket}", [("archive", "zip"), ("prefix", "a/")])
    assert answer.status == 200, answer
    return answer.body


def read_as_stream(archive):
    """Reads the files without the central directory, as Java's ZipInputStream does."""
    files = {}
    while archive.startswith(b"PK\3\4"):
        method, name_bytes, extra_bytes = struct.unpack_from("<8xH16xHH", archive)
        assert method == zipfile.ZIP_DEFLATED
        name, rest = archive[30 : 30 + name_bytes].decode(), archive[30 + name_bytes + extra_bytes :]
        inflater = zlib.decompressobj(-zlib.MAX_WBITS)
        files[name] = content = inflater.decompress(rest)
        descriptor = (b"PK\7\10", zlib.crc32(content), len(rest) - len(inflater.unused_data), len(content))
        assert struct.unpack_from("<4sIII", inflater.unused_data) == descriptor
        archive = inflater.unused_data[16:]
    return files


def test_an_archive_can_be_read_as_a_stream(wire, bucket):
    files = {f"a/{size}": random.Random(size).randbytes(size) for size in (0, 1, 65_534, 65_535, 65_536, 2 * 65_535, 3 << 20)}
    files["a/empty/"] = b""
    for key, content in [*files.items(), ("a/../x", b"")]:
        wire.put(bucket, key, content)
    archive = download(wire, bucket)
    streamed = read_as_stream(archive)
    with zipfile.ZipFile(io.BytesIO(archive)) as whole:
        assert {name: whole.read(name) for name in whole.namelist()} == streamed
    assert streamed.pop("a-MISSING.txt").startswith(b'"../x" is missing') and streamed == files


def test_names_that_windows_forbids_are_encoded_and_replace_no_other_file(wire, bucket):
    names = {"12:30/why?": "12%3A30/why%3F", "nul": "nu%6C", "100%": "100%", "b%3A": "b%3A", "c%3A/d": "c%3A/d"}
    for key in [*names, "b:", "c:/d"]:
        wire.put(bucket, f"a/{key}", key.encode())
    files = read_as_stream(download(wire, bucket))
    assert [line.split()[0] for line in files.pop("a-MISSING.txt").splitlines()] == [b'"b:"', b'"c:/d"']
    assert files == {f"a/{name}": key.encode() for key, name in names.items()}
