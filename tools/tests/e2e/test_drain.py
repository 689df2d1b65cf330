"""A drained node can be stopped without failed requests. Draining is refused if the deployment needs the node."""

import concurrent.futures
import contextlib
import http.client
import json
import socket
import threading
import time
import urllib.parse

import pytest

from bodies import MIB, body
from bucketsd import Bucketsd, wait_until
from clients import Clients
from deployment import Deployment, three_nodes, wait_healthy
from server_command import NODE_PORT_OFFSET


def control(asked, *arguments, code=0):
    done = asked.control(*arguments)
    assert done.returncode == code, done
    return done


def told(asked, node):
    return next(known for known in asked.info()["nodes"] if known["name"] == node.name)


@pytest.mark.seconds(400)
def test_a_node_is_drained_stopped_and_started_and_no_request_fails():
    with Deployment() as deployment:
        deployment.format().start()
        nodes = deployment.nodes
        # Without retries. Clients use a drained node until it is stopped.
        clients = Clients(deployment, count=2, tries=1)
        for number, node in enumerate(nodes):
            asked = nodes[(number + 1) % 3]
            wait_until(lambda: told(asked, node)["leads"])
            done = control(asked, "node", "drain", node.name, "--json")
            answer = json.loads(done.stdout)
            assert (answer["node"], answer["draining"]) == (node.name, True)
            assert (answer["writesTolerate"], answer["readsTolerate"]) == (0, 0)
            status, why = node.ask("/ready")
            assert status == 503 and "drained" in why
            assert node.metric("buckets_draining") == 1 and node.metric("buckets_groups_led") == 0
            # Once, longer than it takes until other nodes transfer leadership back to the preferred leader.
            start = time.monotonic()
            while time.monotonic() - start < (7 if number == 0 else 0.5):
                assert (told(asked, node)["condition"], told(asked, node)["leads"]) == ("draining", 0)
                time.sleep(0.3)
            listed = control(asked, "node", "list").stdout
            assert any(line.startswith(node.name) and "draining" in line for line in listed.splitlines()), listed
            # A load balancer has seen by now that the node is not ready.
            with clients.without(node):
                time.sleep(0.5)
                assert node.terminate() == 0
                node.start(60)
                # A restart ends the drain.
                assert node.metric("buckets_draining") == 0
            # Missed writes must be repaired before the next node may be drained.
            deployment.wait_whole()
        clients.check()
        assert not clients.failed["get"] and not clients.failed["put"], clients.failed


@pytest.mark.long
@pytest.mark.seconds(400)
def test_a_drain_and_a_stop_wait_for_an_upload_that_has_lost_chunks():
    content = body(8 * MIB, "long")
    with three_nodes("server") as nodes:
        first, second, third = nodes
        s3 = first.client()
        s3.create_bucket(Bucket="uploads")
        url = urllib.parse.urlsplit(s3.generate_presigned_url("put_object", {"Bucket": "uploads", "Key": "long"}))
        may_end = threading.Event()

        def pieces():
            sent = 4 * MIB
            yield content[:sent]
            while not may_end.wait(0.5):
                yield content[sent : sent + 8192]
                sent += 8192
            yield content[sent:]

        def upload():
            with contextlib.closing(http.client.HTTPConnection(url.netloc, timeout=60)) as connection:
                connection.request("PUT", f"{url.path}?{url.query}", pieces(), {"Content-Length": str(len(content))})
                return connection.getresponse().status

        def drain(node, *arguments, code):
            return control(first, "node", "drain", f"{node.host}:{node.port + NODE_PORT_OFFSET}", *arguments, code=code).stdout

        with concurrent.futures.ThreadPoolExecutor() as pool:
            status = pool.submit(upload)
            try:
                time.sleep(2)
                drain(second, code=0)
                assert second.terminate() == 0
                second.spawn()
                wait_healthy(nodes)
                assert "DO NOT STOP IT YET: 1 upload would fail" in drain(third, "--timeout", "10", code=3)
                assert "do not stop it yet, 1 upload" in first.control("info").stdout
                stopped = pool.submit(third.terminate, 120)
                wait_until(lambda: "waiting for uploads through other nodes" in third.log(), tell=third.log_tail)
                time.sleep(2)
                assert not stopped.done()
            finally:
                may_end.set()
            assert (status.result(), stopped.result()) == (200, 0)
        assert s3.get_object(Bucket="uploads", Key="long")["Body"].read() == content


@pytest.mark.seconds(200)
def test_a_node_that_cannot_be_done_without_is_not_drained():
    with Deployment() as deployment:
        deployment.format().start()
        first, second, third = deployment.nodes
        third.kill()
        wait_until(lambda: told(first, third)["condition"] == "unreachable")
        refused = control(first, "node", "drain", second.name, code=1).stderr
        for part in (second.name, "2 of 6 disks of some objects would be left", "4 are needed", third.name, "--force"):
            assert part in refused, refused
        assert second.ask("/ready")[0] == 200 and told(first, second)["condition"] == "up"
        control(second, "node", "drain", second.host, code=1)
        control(first, "node", "drain", "127.0.0.1:1", code=1)
        third.start(60)
        deployment.wait_whole()

        # The node drains itself. A second drained node would be too many.
        assert "may be stopped" in control(second, "node", "drain", second.name).stdout
        refused = control(first, "node", "drain", third.name, code=1).stderr
        assert second.name in refused and "draining" in refused, refused
        # Forced, and cancelled.
        assert "DO NOT STOP IT" in control(first, "node", "drain", third.name, "--force", code=4).stdout
        assert {node.ask("/ready")[0] for node in (second, third)} == {503}
        for node in (second, third):
            control(first, "node", "undrain", node.name)
            assert node.ask("/ready")[0] == 200
        wait_until(lambda: all(told(first, node)["leads"] for node in (second, third)))


@pytest.fixture
def node():
    with Bucketsd(name="ending").format() as server:
        yield server


@pytest.mark.without_server
def test_a_single_node_is_not_drained(node, server):
    refused = control(node.start(), "node", "drain", "n1", code=1).stderr
    assert "a single server" in refused, refused
    assert control(node, "node", "list").stdout.startswith("this is a single server; ")
    # The only node of a cluster file cannot be drained.
    refused = control(server, "node", "drain", server.name, code=1).stderr
    assert "--force" in refused, refused


def test_a_node_that_ends_serves_or_refuses_every_new_connection(node):
    """No connection is reset, and none times out."""

    def ask_until_refused(was_answered):
        """Each request uses a new connection."""
        while True:
            try:
                client = socket.create_connection((node.host, node.port), timeout=10)
            except ConnectionRefusedError:
                return
            with client:
                client.sendall(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
                assert client.recv(4096).startswith(b"HTTP/1.1 200 "), "ended without an answer"
            was_answered.set()

    with concurrent.futures.ThreadPoolExecutor(16) as clients:
        for _ in range(3):
            node.start()
            answered = [threading.Event() for _ in range(16)]
            asking = [clients.submit(ask_until_refused, event) for event in answered]
            time.sleep(0.2)
            have_begun = all(event.wait(60) for event in answered)
            assert node.terminate() == 0
            for client in asking:
                client.result()
            assert have_begun
