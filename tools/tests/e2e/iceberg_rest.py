"""Plain requests to an Iceberg catalog."""

import hashlib
import json
from typing import Any
from urllib.parse import parse_qsl

from wire import Answer, Wire

SCHEMA = {"type": "struct", "fields": [{"id": 1, "name": "id", "required": False, "type": "long"}]}


class Rest:
    """Signed requests to one warehouse."""

    def __init__(self, wire: Wire, bucket: str, root: str = "/_iceberg/v1") -> None:
        self.wire = wire
        self.prefix = f"{root}/{bucket}/"

    def send(self, method: str, target: str, document: Any = None, headers: dict[str, str] | None = None) -> Answer:
        """`target` is percent-encoded, and follows the prefix. `document` is sent as JSON, unless it is bytes."""
        path, _, text = (self.prefix + target).partition("?")
        query = parse_qsl(text, keep_blank_values=True)
        body = b"" if document is None else document if isinstance(document, bytes) else json.dumps(document).encode()
        signed = self.wire.signer.sign(method, path, query, {"host": self.wire.host, **(headers or {})}, hashlib.sha256(body).hexdigest())
        answer: Answer = self.wire.send(method, path, query, signed, body)
        return answer

    def ok(self, method: str, target: str, document: Any = None, headers: dict[str, str] | None = None) -> Any:
        answer = self.send(method, target, document, headers)
        assert answer.status in (200, 204), answer
        return json.loads(answer.body) if answer.body else None

    def error(self, method: str, target: str, document: Any = None) -> tuple[int, str]:
        """The status and the type of an error, which must have the form of the specification."""
        answer = self.send(method, target, document)
        assert answer.status >= 400, answer
        error = json.loads(answer.body)["error"]
        assert error["code"] == answer.status and error["message"], answer
        return answer.status, error["type"]

    def create(self, namespace: str, name: str, **more: Any) -> Any:
        return self.ok("POST", f"namespaces/{namespace}/tables", {"name": name, "schema": SCHEMA, **more})


def append(number: int) -> dict[str, Any]:
    """The commit that makes the snapshot `number` current, after the one before it."""
    parent = number - 1 or None
    snapshot = {"snapshot-id": number, "sequence-number": number, "timestamp-ms": number, "manifest-list": "s3://nowhere/list"}
    return {
        "requirements": [{"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": parent}],
        "updates": [
            {"action": "add-snapshot", "snapshot": snapshot | {"parent-snapshot-id": parent, "summary": {"operation": "append"}}},
            {"action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": number},
        ],
    }
