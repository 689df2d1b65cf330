"""The bodies that the cases upload, and how the cases repeat requests and wait for background work."""

import base64
import concurrent.futures
import hashlib
import random
import time
from collections.abc import Callable, Iterable

from .s3 import Client

KIB = 1 << 10
MIB = 1 << 20
SMALL = random.Random(1).randbytes(KIB)
# With this variable, both servers can encrypt.
KMS = {"MINIO_KMS_SECRET_KEY": f"key:{base64.b64encode(bytes(range(32))).decode()}"}
SSE_S3 = {"x-amz-server-side-encryption": "AES256"}


def random_bytes(size: int) -> bytes:
    return random.Random(size).randbytes(size)


def each[Item, Result](work: Callable[[Item], Result], items: Iterable[Item], clients: int = 4) -> list[Result]:
    """Returns the results in the order of the items."""
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        return list(pool.map(work, items))


def repeat[Result](work: Callable[[], Result], times: int, clients: int = 4) -> list[Result]:
    return each(lambda _: work(), range(times), clients)


def numbered_keys(count: int) -> list[str]:
    return [f"d{number % 10}/k{number:07}" for number in range(count)]


def fill(s3: Client, keys: list[str]) -> None:
    """Puts a different body of 1 KiB under each key of the bucket `one`."""
    each(lambda key: s3.put(f"/one/{key}", hashlib.shake_128(key.encode()).digest(KIB)), keys, 8)


def read_ranges(s3: Client, prefix: str, objects: int, ranges: int) -> None:
    """Reads ranges of 16 KiB from objects of 8 MiB, whose paths are the prefix and a number."""
    each(lambda first: s3.get_range(f"{prefix}{first % objects}", first, 16 * KIB), random.Random(2).sample(range(7 * MIB), ranges))


def wait_for(what: str, check: Callable[[], object], pause_seconds: float, seconds_max: float = 240) -> None:
    """A check that sends requests needs a long pause, because the requests add to the CPU time that is measured."""
    deadline = time.monotonic() + seconds_max
    while not check():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds_max} s for {what}")
        time.sleep(pause_seconds)
