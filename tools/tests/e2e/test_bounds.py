"""Memory and CPU time of a node stay bounded with many or badly behaved clients."""

import concurrent.futures
import contextlib
import resource
import socket
import threading
import time

import pytest

from bodies import KIB, MIB, body
from bucketsd import Bucketsd
from machine import slowness
from test_bad_input import put_head, signed
from wire import Wire

# What an idle connection adds. It has no read buffer.
CONNECTION_BYTES_MAX = 6 * KIB
# What a load adds. Each of 256 clients may hold two windows of 1 MiB: one that is sent, and one that is read. A few hold a third one.
LOAD_BYTES_MAX = (256 * 2 + 32) * MIB
# The part of a core that all idle connections add on a usual machine. It is multiplied by `slowness`.
CONNECTIONS_SHARE_MAX = 0.01
# Per core and second. About 50 are usual, 20 of them for the ticks of Raft.
IDLE_WAKE_UPS_MAX = 100
CONNECTIONS = 10_000


@pytest.fixture(scope="module")
def node():
    with Bucketsd(name="bounds", arguments=["--cache", "64MiB"]).format() as server:
        server.start()
        with Wire(server) as wire:
            assert wire.request("PUT", "/bounds").status == 200
        yield server
        server.check_alive()


def connections_possible():
    """CONNECTIONS, or fewer if the limit on open files is lower."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = CONNECTIONS + 500
    limit = hard if hard != resource.RLIM_INFINITY else wanted
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(limit, wanted)), hard))
    return min(CONNECTIONS, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 500)


def connect(server):
    return socket.create_connection((server.host, server.port), timeout=10)


@pytest.fixture
def peak(node):
    """The most memory that the test has added, sampled every 50 ms."""
    before = node.resident_bytes()
    most = [before]
    over = threading.Event()

    def look():
        while not over.wait(0.05):
            most[0] = max(most[0], node.resident_bytes())

    watcher = threading.Thread(target=look)
    watcher.start()
    yield lambda: most[0] - before
    over.set()
    watcher.join()


def test_idle_connections_cost_next_to_nothing(node):
    def put():
        with Wire(node) as wire:
            assert wire.put("bounds", "among-idle", b"x").status == 200

    put()
    share_max = 1.5 * node.cpu_share(3) + CONNECTIONS_SHARE_MAX * slowness()
    before = node.resident_bytes()
    with contextlib.ExitStack() as open_ones:
        count = connections_possible()
        for _ in range(count):
            open_ones.enter_context(connect(node))
        put()
        each = (node.resident_bytes() - before) / count
        print(f"{count} idle connections: {each:.0f} bytes each")
        assert each < CONNECTION_BYTES_MAX
        assert any(node.cpu_share(3) < share_max for _ in range(5)), share_max
        assert any(node.wake_ups_per_second(1) < IDLE_WAKE_UPS_MAX for _ in range(3))


def test_readers_that_never_read_hold_little(node, peak):
    with Wire(node) as wire:
        data = body(32 * MIB, "unread")
        assert wire.put("bounds", "unread", data).status == 200
    with contextlib.ExitStack() as open_ones:
        for _ in range(256):
            reader = open_ones.enter_context(connect(node))
            reader.sendall(signed(node, "GET", "/bounds/unread"))
        time.sleep(3)
        print(f"256 readers that never read: {peak() / MIB:.0f} MiB more")
        # Other readers do not wait for them.
        with Wire(node) as wire:
            assert wire.get("bounds", "among-idle").status in (200, 404)
        assert peak() < LOAD_BYTES_MAX


def test_heads_and_bodies_that_never_end_hold_little(node, peak):
    with contextlib.ExitStack() as open_ones:
        slow = []
        for number in range(1000):
            client = open_ones.enter_context(connect(node))
            client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\nX-Slow: " if number % 2 else endless(node, number))
            slow.append(client)
        for _ in range(5):
            for client in slow:
                with contextlib.suppress(OSError):
                    client.send(b"a" * 100)
            time.sleep(0.2)
        print(f"1000 slow senders: {peak() / MIB:.0f} MiB more")
        assert peak() < LOAD_BYTES_MAX
        with Wire(node) as wire:
            answers = {wire.put("bounds", f"beside-slow-{n}", b"x").status for n in range(20)}
        assert answers <= {200, 503}


def endless(server, number):
    """The head of an 8 MiB PUT whose body is never sent."""
    return put_head(server, "bounds", f"never-{number}", b"", length=8 * MIB)


@pytest.mark.long
def test_large_uploads_side_by_side_hold_little(node, peak):
    data = body(8 * MIB, "large")

    def upload(number):
        with Wire(node, timeout=120) as wire:
            for attempt in range(4):
                status = wire.put("bounds", f"large-{number % 32}", data).status
                assert status in (200, 503), status
        return status

    with concurrent.futures.ThreadPoolExecutor(64) as pool:
        statuses = list(pool.map(upload, range(64)))
    print(f"64 uploads of 8 MiB at once: {peak() / MIB:.0f} MiB more")
    assert 200 in statuses
    assert peak() < LOAD_BYTES_MAX
