"""S3 Select of text in the framed formats of LZ4, Snappy and S2."""

import itertools

import cramjam
import lz4.frame
import pytest

from select_requests import COUNT, NO_HEADER, compressed, stored

TEXT = "".join(f"{at % 700},{'lamp' * (at % 40)}\n" for at in range(4000)).encode()
SNAPPY = bytes(cramjam.snappy.compress(TEXT))


def test_all_options_of_lz4(s3, bucket):
    names = ["block_linked", "block_checksum", "content_checksum", "store_size"]
    frames = [lz4.frame.compress(TEXT, **dict(zip(names, values, strict=True))) for values in itertools.product([False, True], repeat=4)]
    frames.append(lz4.frame.compress(TEXT * 14, block_size=lz4.frame.BLOCKSIZE_MAX4MB))
    skippable = b"\x53\x2a\x4d\x18\3\0\0\0abc"
    assert stored(s3, bucket, skippable.join(frames), compressed(NO_HEADER, "LZ4")).select().text == TEXT.decode() * 30


def test_s2_has_another_name_and_may_end_with_padding(s3, bucket):
    data = SNAPPY.replace(b"sNaPpY", b"S2sTwO") + b"\xfe\3\0\0abc"
    assert stored(s3, bucket, data, compressed(NO_HEADER, "S2")).select().text == TEXT.decode()


@pytest.mark.parametrize("checksum", ["block_checksum", "content_checksum", "SNAPPY"])
def test_a_wrong_checksum_is_noticed(s3, bucket, checksum):
    name, data = ("SNAPPY", SNAPPY) if checksum == "SNAPPY" else ("LZ4", lz4.frame.compress(TEXT, **{checksum: True}))
    stored(s3, bucket, data.replace(b"lamp", b"lump", 1), compressed(NO_HEADER, name)).select(COUNT).assert_failed(
        "InvalidCompressionFormat"
    )
