"""The audit log goes to a URL, also when that does not answer at first, and accepts only short bodies."""

import json

from bucketsd import Bucketsd, free_port, wait_until
from only_copy import exchange, signed
from programs import Service


# Of two lines.
BYTES_MAX = 1400


class Collector(Service):
    """Refuses the first request, long ones and one key, and keeps the lines of all others."""

    refused = False
    lines = []

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        status = 503 if not Collector.refused else 413 if len(body) > BYTES_MAX else 422 if b"unwanted" in body else 204
        if status == 204:
            Collector.lines += map(json.loads, body.splitlines())
        self.send_response(status)
        self.end_headers()
        Collector.refused = True


def test_lines_are_sent_until_they_are_accepted():
    with Collector.run() as url, Bucketsd().configure(f'[audit]\nlog = "changes"\nwebhook = "{url}/"\n') as node:
        s3 = node.format().start().client()
        s3.create_bucket(Bucket="bucket")
        for number in range(50):
            s3.put_object(Bucket="bucket", Key=f"{number:02}", Body=b"x")
            if number == 25:
                # Its line is too long alone. Only that line goes to the node's log.
                s3.put_object(Bucket="bucket", Key="k" * 1000, Body=b"x")
            if number == 40:
                s3.put_object(Bucket="bucket", Key="unwanted", Body=b"x")
        wait_until(lambda: len(Collector.lines) >= 51, 20, lambda: Collector.lines)
        assert [line.get("key") for line in Collector.lines] == [None] + [f"{number:02}" for number in range(50)]
        assert node.metric("buckets_audit_dropped_total") == 2
        assert node.terminate() == 0
        diverted = [line for line in node.log().splitlines() if "a line is missing from the audit log" in line]
        assert len(diverted) == 2 and "k" * 1000 in diverted[0] and '"key":"unwanted"' in diverted[1]


def test_lines_that_wait_at_a_stop_go_to_the_log_of_the_node():
    with Bucketsd().configure(f'[audit]\nlog = "changes"\nwebhook = "http://127.0.0.1:{free_port()}/"\n') as node:
        s3 = node.format().start().client()
        s3.create_bucket(Bucket="bucket")
        for key in ("first", "second"):
            s3.put_object(Bucket="bucket", Key=key, Body=b"x")
        assert node.terminate() == 0
        assert node.log().count("a line is missing from the audit log") == 3 and '"key":"second"' in node.log()


def test_lines_that_find_the_queue_full_go_to_the_log_of_the_node():
    with Bucketsd().configure(f'[audit]\nlog = "all"\nwebhook = "http://127.0.0.1:{free_port()}/"\n') as node:
        node.format().start().client().create_bucket(Bucket="bucket")
        request = signed(node, "GET", "/bucket/" + "k" * 1000)
        while node.metric("buckets_audit_dropped_total") == 0:
            assert all(status == 404 for _, status, _ in exchange(node, [request] * 2000))
        list(exchange(node, [signed(node, "GET", "/bucket/last" + "k" * 1000)]))
        wait_until(lambda: '"key":"lastk' in node.log())
