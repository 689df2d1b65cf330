"""Requests that the server reports to a webhook."""

import contextlib
import http.server
import socketserver
import threading
from collections.abc import Callable, Iterator

from ..run import Run
from ..work import SMALL, fill, numbered_keys, repeat, wait_for


class Listener(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128


@contextlib.contextmanager
def receiver(count_events: Callable[[bytes], int]) -> Iterator[tuple[str, list[int]]]:
    """Returns the URL of a webhook, and a list that gets the count of events in each request."""
    counts: list[int] = []

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            counts.append(count_events(self.rfile.read(int(self.headers.get("content-length", 0)))))
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

        do_HEAD = do_POST

        def handle(self) -> None:
            # The server is killed at the end of the case.
            with contextlib.suppress(ConnectionError):
                super().handle()

    with Listener(("127.0.0.1", 0), Handler) as listener:
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{listener.server_address[1]}/", counts
        finally:
            listener.shutdown()


def webhooks(run: Run, n: int) -> None:
    url, counts = run.enter_context(receiver(lambda body: b"ObjectCreated" in body))
    store = run.start_with_bucket(variables={"MINIO_NOTIFY_WEBHOOK_ENABLE_HOOK": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_HOOK": url})
    store.mc("event", "add", "a/one", "arn:minio:sqs::HOOK:webhook", "--event", "put")
    with run.meter("PUT of 1 KiB with its webhook event", n):
        fill(store.s3, numbered_keys(n))
        wait_for("the events", lambda: sum(counts) >= n, 0.1)


def audit(run: Run, n: int) -> None:
    url, counts = run.enter_context(receiver(lambda body: body.count(b'"GetObject"')))
    s3 = run.start_with_bucket(variables={"MINIO_AUDIT_WEBHOOK_ENABLE_HOOK": "on", "MINIO_AUDIT_WEBHOOK_ENDPOINT_HOOK": url}).s3
    s3.put("/one/key", SMALL)
    with run.meter("GET of 1 KiB with an audit webhook", n):
        repeat(lambda: s3.get("/one/key"), n)
        wait_for("the audit records", lambda: sum(counts) >= n, 0.1)
