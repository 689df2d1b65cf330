"""Simulated disk failures: directories moved away or emptied, and flipped bits in files."""

import contextlib
import os
import pathlib
import random
import shutil
import tempfile

BLOCK = 4096


def take_away(disk):
    """Renames the directory, so that the server does not find it."""
    disk.rename(disk.with_name(disk.name + ".away"))


def bring_back(disk):
    disk.with_name(disk.name + ".away").rename(disk)


def empty(disk):
    """Removes everything in the directory, as if a new file system were mounted there."""
    # Moved away first, because the server could create files during the removal.
    emptied = pathlib.Path(tempfile.mkdtemp(prefix=disk.name + ".emptied-", dir=disk.parent))
    for entry in disk.iterdir():
        entry.rename(emptied / entry.name)
    shutil.rmtree(emptied, ignore_errors=True)


def files_of(disk):
    found = []
    for path in disk.rglob("*"):
        # A running server renames and removes files.
        with contextlib.suppress(FileNotFoundError):
            if path.is_file() and path.stat().st_size > 0:
                found.append(path)
    return sorted(found)


def written_blocks(path):
    """The offsets of all blocks that are not zero. Space files are preallocated, so zero blocks are unused."""
    zeros = bytes(BLOCK)
    found = []
    with open(path, "rb", buffering=0) as file:
        size = os.fstat(file.fileno()).st_size
        at = 0
        while at < size:
            try:
                at = os.lseek(file.fileno(), at, os.SEEK_DATA)
            except OSError:
                break  # The rest of the file is a hole.
            end = os.lseek(file.fileno(), at, os.SEEK_HOLE)
            file.seek(at)
            while at < end:
                piece = file.read(min(end - at, 1 << 20))
                if not piece:
                    break
                found += [
                    at + start for start in range(0, len(piece), BLOCK) if piece[start : start + BLOCK] != zeros[: len(piece) - start]
                ]
                at += len(piece)
    return found


def flip(disk, seed, share=0.2, only=lambda path: True):
    """Flips one random bit in a share of the written blocks of every file, in at least three. Returns the number of flips."""
    flips = 0
    for path in files_of(disk):
        if not only(path):
            continue
        draw = random.Random(f"{seed}/{path.name}")
        # A running server may have removed the file by now.
        with contextlib.suppress(FileNotFoundError), open(path, "r+b", buffering=0) as file:
            blocks = written_blocks(path)
            for block in draw.sample(blocks, min(len(blocks), max(3, int(len(blocks) * share)))):
                file.seek(block)
                data = file.read(BLOCK)
                # Not in trailing zeros, which may be padding.
                length = len(data.rstrip(b"\x00")) or len(data)
                at = draw.randrange(length)
                file.seek(block + at)
                file.write(bytes([data[at] ^ (1 << draw.randrange(8))]))
                flips += 1
            os.fsync(file.fileno())
    return flips
