"""A proxy that gives a real server the habits of a service that cannot run here."""

import contextlib
import http.client
import urllib.parse

from programs import Service

Answer = tuple[int, dict[str, str], bytes]


class Relay(Service):
    """Subclasses override `respond`. Names of headers are in lower case. Without `content-length`, a body ends with its connection."""

    target = ""

    @classmethod
    def before(cls, url: str, **attributes: object) -> contextlib.AbstractContextManager[str]:
        return type(cls.__name__, (cls,), {"target": urllib.parse.urlsplit(url).netloc, **attributes}).run()

    def query(self) -> dict[str, str]:
        return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.path).query, keep_blank_values=True))

    def respond(self, body: bytes) -> Answer:
        with contextlib.closing(http.client.HTTPConnection(self.target, timeout=60)) as connection:
            connection.request(self.command, self.path, body or None, self.headers)
            answer = connection.getresponse()
            return answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read()

    def relay(self) -> None:
        status, headers, body = self.respond(self.rfile.read(int(self.headers.get("content-length", 0))))
        self.send_response_only(status)
        for name, value in headers.items():
            if name not in ("transfer-encoding", "connection"):
                self.send_header(name, value)
        # A client may leave when it has seen the headers.
        with contextlib.suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = relay


def error(status: int, code: str) -> Answer:
    return status, {}, f"<Error><Code>{code}</Code></Error>".encode()
