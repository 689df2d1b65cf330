"""Builds volumes in MinIO's FS mode. conda-forge has no MinIO that still writes this format.

FS mode stored the same bytes and the same metadata as a MinIO with one drive does today, but in other files. So `convert` gets
compressed and encrypted objects, settings and users from a real MinIO.
"""

import hashlib
import io
import json
import pathlib
import uuid
from typing import Any

HASH_BYTES = 32
BLOCK_BYTES = 1 << 20


def write(path: pathlib.Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def empty_volume(folder: pathlib.Path) -> pathlib.Path:
    format_json = {"version": "1", "format": "fs", "id": str(uuid.uuid4()), "fs": {"version": "2"}}
    write(folder / ".minio.sys/format.json", json.dumps(format_json).encode())
    return folder


def put(volume: pathlib.Path, path: str, data: bytes, meta: dict[str, str], parts: list[dict[str, int]] | None = None) -> None:
    """Stores the object `BUCKET/KEY`."""
    write(volume / path, data)
    described = {"version": "1.0.2", "checksum": {"algorithm": "", "blocksize": 0, "hashes": None}}
    described |= {"meta": {"etag": hashlib.md5(data).hexdigest(), **meta}} | ({"parts": parts} if parts else {})
    write(volume / ".minio.sys/buckets" / path / "fs.json", json.dumps(described).encode())


def unpack(stream: io.BytesIO) -> Any:
    """Reads the next value of MessagePack, of the types that `xl.meta` has."""
    tag = stream.read(1)[0]

    def number(first_tag: int, shortest: int = 1, signed: bool = False) -> int:
        return int.from_bytes(stream.read(shortest << (tag - first_tag)), signed=signed)

    if tag < 0x80 or tag >= 0xE0:
        return int.from_bytes([tag], signed=True)
    if tag < 0x90 or tag in (0xDE, 0xDF):
        return {unpack(stream): unpack(stream) for _ in range(tag & 15 if tag < 0x90 else number(0xDE, 2))}
    if tag < 0xA0 or tag in (0xDC, 0xDD):
        return [unpack(stream) for _ in range(tag & 15 if tag < 0xA0 else number(0xDC, 2))]
    if tag < 0xC0 or tag in (0xD9, 0xDA, 0xDB):
        return stream.read(tag & 31 if tag < 0xC0 else number(0xD9)).decode()
    if tag in (0xC4, 0xC5, 0xC6):
        return stream.read(number(0xC4))
    if 0xCC <= tag <= 0xD3:
        return number(0xCC) if tag < 0xD0 else number(0xD0, signed=True)
    return {0xC0: None, 0xC2: False, 0xC3: True}[tag]


def without_hashes(shard: bytes) -> bytes:
    step = HASH_BYTES + BLOCK_BYTES
    return b"".join(shard[at + HASH_BYTES : at + step] for at in range(0, len(shard), step))


def convert(drive: pathlib.Path, volume: pathlib.Path) -> pathlib.Path:
    """Writes the objects of a MinIO with one drive and no versioning as a volume in FS mode."""
    empty_volume(volume)
    for file in drive.rglob("xl.meta"):
        path = str(file.parent.relative_to(drive))
        if path.startswith(".minio.sys/") and not path.startswith(".minio.sys/config/") and not path.endswith("/.metadata.bin"):
            continue
        if path.endswith("__XLDIR__"):
            (volume / path.removesuffix("__XLDIR__")).mkdir(parents=True, exist_ok=True)
            continue
        stream = io.BytesIO(file.read_bytes()[8:])
        versions, _checksum = io.BytesIO(unpack(stream)), unpack(stream)
        inline = unpack(stream) if stream.read(1) else {}
        *_, record = (unpack(versions) for _ in range(5))
        fields = unpack(io.BytesIO(record))["V2Obj"]
        folder = file.parent / str(uuid.UUID(bytes=fields["DDir"]))
        shards = [(folder / f"part.{number}").read_bytes() for number in fields["PartNums"]] if folder.exists() else inline.values()
        data = b"".join(map(without_hashes, shards))
        if path.startswith(".minio.sys/"):
            write(volume / path, data)
            continue
        # FS mode had no checksums of S3.
        meta = {name: value.decode() for name, value in (fields["MetaSys"] or {}).items() if not name.endswith("-crc")} | fields["MetaUsr"]
        sizes = zip(fields["PartNums"], fields["PartSizes"], fields["PartASizes"], strict=True)
        parts = [{"number": number, "size": size, "actualSize": actual} for number, size, actual in sizes]
        put(volume, path, data, meta, parts if "-" in meta["etag"] else None)
    return volume
