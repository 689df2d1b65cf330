"""Real file systems on block devices that can lose power and get bad sectors. It takes root, FUSE and loop devices.

    ext4, XFS or btrfs -> loop device -> a file of a FUSE server, which keeps it in memory and records every write and flush

After a run, `cut` makes all devices what they could be if the power had failed at some moment of it. So one run gives many cuts.
"""

import contextlib
import ctypes
import errno
import fcntl
import multiprocessing
import os
import random
import shutil
import struct
import subprocess
import threading
import time

import pytest

from bucketsd import scratch, wait_until

PAGE, SECTOR = 4096, 512
ZEROES = bytes(PAGE)
DEVICE_BYTES = 4 << 30
# Writes that arrive during a flush are not covered by it.
FLUSH_SECONDS = 0.002
# Which of the unflushed writes survive a cut.
FATES = ("none", "some", "torn", "all")
MKFS = {
    "ext4": "mkfs.ext4 -qF -m0 -b4096 -N20000 -J size=16 -E nodiscard,lazy_itable_init=0",
    "xfs": "mkfs.xfs -qfK",
    "btrfs": "mkfs.btrfs -qfK",
}

# From linux/fuse.h and linux/fs.h.
LOOKUP, FORGET, GETATTR, OPEN, READ, WRITE, STATFS, RELEASE, FSYNC = 1, 2, 3, 14, 15, 16, 17, 18, 20
FLUSH, INIT, INTERRUPT, BATCH_FORGET, FALLOCATE = 25, 26, 36, 42, 43
BIG_WRITES, MAX_PAGES, DIRECT_IO = 1 << 5, 1 << 22, 1
HEADER_BYTES = 40
ROOT_NODE, FIRST_DEVICE_NODE = 1, 2
FIBMAP = 1


def store(pages, offset, data):
    at = 0
    while at < len(data):
        number, inside = divmod(offset + at, PAGE)
        page = data[at : at + PAGE - inside]
        at += len(page)
        if len(page) < PAGE:
            old = pages.get(number, ZEROES)
            page = old[:inside] + page + old[inside + len(page) :]
        if page == ZEROES:
            pages.pop(number, None)
        else:
            pages[number] = page


def pages_of(offset, size):
    return range(offset // PAGE, (offset + size + PAGE - 1) // PAGE)


class Device:
    def __init__(self):
        self.pages = {}
        self.unreadable = set()
        self.record()

    def record(self):
        self.durable = dict(self.pages)
        self.durable_writes = 0
        # (when, offset, data)
        self.writes = []
        # (when it ended, the number of writes before it began)
        self.flushes = []
        self.is_recording = True

    def read(self, offset, size):
        numbers = pages_of(offset, size)
        if not self.unreadable.isdisjoint(numbers):
            return errno.EIO
        return b"".join([self.pages.get(number, ZEROES) for number in numbers])[offset % PAGE :][:size]

    def write(self, offset, data):
        store(self.pages, offset, data)
        # A disk replaces a bad sector when it is written.
        self.unreadable.difference_update(pages_of(offset, len(data)))
        if self.is_recording:
            self.writes.append((time.monotonic(), offset, data))

    def flush(self):
        if self.is_recording:
            count = len(self.writes)
            time.sleep(FLUSH_SECONDS)
            self.flushes.append((time.monotonic(), count))

    def cut(self, moment, fate, draw):
        self.is_recording = False
        flushed = max((count for when, count in self.flushes if when < moment), default=0)
        assert flushed >= self.durable_writes, "moments must not decrease"
        for _, offset, data in self.writes[self.durable_writes : flushed]:
            store(self.durable, offset, data)
        self.durable_writes = flushed
        self.pages = dict(self.durable)
        unflushed = [(offset, data) for when, offset, data in self.writes[flushed:] if when < moment]
        for offset, data in unflushed:
            step = draw.choice((SECTOR, PAGE, len(data))) if fate == "torn" else len(data)
            for at in range(0, len(data), step):
                if fate == "all" or (fate != "none" and draw.random() < 0.6):
                    store(self.pages, offset + at, data[at : at + step])
        return len(unflushed)


class FuseServer:
    """A folder with the files 0, 1 and so on. It has a process of its own, because a cut takes much of Python's time."""

    def __init__(self, folder, count):
        self.devices = [Device() for _ in range(count)]
        self.lock = threading.Lock()
        self.fuse = os.open("/dev/fuse", os.O_RDWR)
        options = f"fd={self.fuse},rootmode=40000,user_id=0,group_id=0"
        if ctypes.CDLL(None, use_errno=True).mount(b"devices", bytes(folder), b"fuse", 0, options.encode()):
            raise OSError(ctypes.get_errno(), "cannot mount")
        for _ in range(count + 1):
            threading.Thread(target=self.serve, daemon=True).start()

    def record(self):
        for device in self.devices:
            device.record()

    def flush_times(self):
        return sorted(when for device in self.devices for when, _ in device.flushes)

    def cut(self, moment, fate, seed):
        draw = random.Random(seed)
        return sum(device.cut(moment, fate, draw) for device in self.devices)

    def set_unreadable(self, pages):
        self.devices[0].unreadable = set(pages)

    def serve(self):
        buffer = memoryview(bytearray((1 << 20) + 2 * PAGE))
        while True:
            try:
                length = os.readv(self.fuse, [buffer])
                _, operation, unique, node = struct.unpack_from("IIQQ", buffer)
                if operation not in (FORGET, BATCH_FORGET, INTERRUPT):
                    answer = self.answer(operation, node, buffer[HEADER_BYTES:length])
                    error, data = (answer, b"") if isinstance(answer, int) else (0, answer)
                    os.writev(self.fuse, [struct.pack("IiQ", 16 + len(data), -error, unique), data])
            except OSError as error:
                # An interrupted request takes no answer.
                if error.errno != errno.ENOENT:
                    return

    def answer(self, operation, node, body):
        """The bytes of the answer, or an error number."""
        device = self.devices[node - FIRST_DEVICE_NODE] if node > ROOT_NODE else None
        if operation == READ:
            return device.read(*struct.unpack_from("QQI", body)[1:])
        if operation == WRITE:
            data = bytes(body[HEADER_BYTES:])
            with self.lock:
                device.write(struct.unpack_from("QQ", body)[1], data)
            return struct.pack("II", len(data), 0)
        if operation == FALLOCATE:
            _, offset, size = struct.unpack_from("QQQ", body)
            with self.lock:
                device.write(offset, bytes(size))
            return b""
        if operation == FSYNC:
            device.flush()
            return b""
        if operation == LOOKUP:
            name = bytes(body[:-1])
            if not name.isdigit():
                return errno.ENOENT
            found = int(name) + FIRST_DEVICE_NODE
            return struct.pack("4Q2I", found, 0, 3600, 3600, 0, 0) + attributes(found)
        return {
            INIT: struct.pack("IIIIHHIIHH32x", 7, 31, 0, BIG_WRITES | MAX_PAGES, 16, 12, 1 << 20, 1, 256, 0),
            GETATTR: struct.pack("QII", 3600, 0, 0) + attributes(node),
            OPEN: struct.pack("QII", 0, DIRECT_IO, 0),
            STATFS: struct.pack("5Q4I24x", 0, 0, 0, 0, 0, PAGE, 255, PAGE, 0),
            RELEASE: b"",
            FLUSH: b"",
        }.get(operation, errno.ENOSYS)


def attributes(node):
    mode = 0o40700 if node == ROOT_NODE else 0o100600
    return struct.pack("6Q10I", node, DEVICE_BYTES, 0, 0, 0, 0, 0, 0, 0, mode, 1, 0, 0, 0, PAGE, 0)


def take_orders(orders, folder, count):
    try:
        server = FuseServer(folder, count)
    except OSError as error:
        orders.send(str(error))
        return
    orders.send(None)
    with contextlib.suppress(EOFError):
        while True:
            name, arguments = orders.recv()
            orders.send(getattr(server, name)(*arguments))


class FileSystems:
    """Empty file systems, each on its own device. They are not mounted yet."""

    def __init__(self, kind="ext4", count=1):
        if os.geteuid() != 0 or not os.path.exists("/dev/loop-control") or not shutil.which(f"mkfs.{kind}"):
            pytest.skip(f"this takes root, loop devices and mkfs.{kind}")
        self.kind = kind
        self.directory = scratch("devices")
        self.folders = [self.directory / f"disk{number + 1}" for number in range(count)]
        self.files = [self.directory / "devices" / str(number) for number in range(count)]
        self.mounted = []

    def __enter__(self):
        with contextlib.ExitStack() as self.cleanup:
            self.cleanup.callback(shutil.rmtree, self.directory)
            devices = self.directory / "devices"
            for folder in (*self.folders, devices):
                folder.mkdir()
            context = multiprocessing.get_context("spawn")
            self.orders, theirs = context.Pipe()
            server = context.Process(target=take_orders, args=(theirs, devices, len(self.files)), daemon=True)
            server.start()
            theirs.close()
            self.cleanup.callback(server.kill)
            if refusal := self.orders.recv():
                pytest.skip(f"no FUSE here: {refusal}")
            self.cleanup.callback(subprocess.run, ["umount", "--lazy", devices], check=True)
            self.cleanup.callback(self.unmount)
            for file in self.files:
                subprocess.run([*MKFS[self.kind].split(), file], check=True, capture_output=True)
            self.cleanup = self.cleanup.pop_all()
        return self

    def __exit__(self, *_):
        self.cleanup.close()

    def ask(self, name, *arguments):
        self.orders.send((name, arguments))
        return self.orders.recv()

    def mount(self):
        for file, folder in zip(self.files, self.folders, strict=True):
            done = subprocess.run(["mount", "-t", self.kind, "-o", "loop", file, folder], capture_output=True, text=True, check=False)
            if "unknown filesystem type" in done.stderr:
                pytest.skip(f"this kernel has no {self.kind}")
            assert done.returncode == 0, done.stderr
            self.mounted.append(folder)

    def unmount(self):
        """Returns when the loop devices are gone, too, and with them their caches."""
        while self.mounted:
            folder = self.mounted.pop()
            command = ["umount", folder]
            wait_until(lambda command=command: subprocess.run(command, capture_output=True, check=False).returncode == 0)
            # This ends the copies of the mount in namespaces that were made meanwhile.
            folder.rmdir()
            folder.mkdir()
        wait_until(lambda: not any(subprocess.check_output(["losetup", "--associated", file]) for file in self.files))

    def record(self):
        """What the devices have now is durable, and later moments can be cut."""
        self.unmount()
        self.ask("record")

    def flush_times(self):
        """A cut at one of these is the worst: the flush was about to end."""
        return self.ask("flush_times")

    def cut(self, moment, fate="none", seed=0):
        """Leaves the devices unmounted, and returns the number of unflushed writes. Moments must not decrease until the next `record`."""
        self.unmount()
        return self.ask("cut", moment, fate, seed)

    def make_unreadable(self, path, offsets):
        """Reads of the file's pages at these offsets fail, until they are written. Nothing of the file may be cached yet."""
        with open(path, "rb") as file:
            pages = [struct.unpack("i", fcntl.ioctl(file, FIBMAP, struct.pack("i", offset // PAGE)))[0] for offset in offsets]
        # A hole has no page.
        self.ask("set_unreadable", [page for page in pages if page])

    def make_readable(self):
        self.ask("set_unreadable", [])
