"""PostgreSQL's `sslmode` means what it means in libpq. Its default verifies certificates, and so do the targets of earlier versions."""

import pytest

from bucketsd import wait_until
from certificates import Authority
from event_stores import PASSWORD, Postgres
from server_command import Server
from test_event_stores import notifying, set_target, variables
from test_notification_targets import targets
from test_server_targets import trust

# The empty mode is left out of the connection string.
MODES = ["disable", "allow", "prefer", "", "require", "verify-ca", "verify-full"]


def keys_of(store, modes, database="database"):
    """A target for each mode. MinIO's driver takes `database` for `dbname`."""
    login = f"{store.login.replace('dbname', database)} password='{PASSWORD}'"
    keys = {mode or "default": login + (f" sslmode={mode}" if mode else "") for mode in modes}
    return {name: {"connection_string": text, "table": name} for name, text in keys.items()}


def reached(node, store, names):
    """The targets that get an event, once each of the others has failed."""
    notifying(node.client(), store, names).put_object(Bucket="bucket", Key="key")

    def outcome():
        failed = {name for name, target in targets(node).items() if target["failure"]}
        delivered = node.metric("buckets_events_delivered_total")
        return delivered + len(failed) == len(names) and [set(names) - failed]

    return wait_until(outcome, tell=node.log_tail)[0]


@pytest.mark.parametrize(
    ("certificate", "expected"),
    [
        ("none", {"disable", "allow", "prefer"}),
        ("of an unknown CA", {"allow", "prefer", "require"}),
        ("for another host", {"allow", "prefer", "require", "verify-ca"}),
    ],
)
def test_each_mode_accepts_what_libpq_accepts(tmp_path, certificate, expected):
    authority = Authority(tmp_path)
    store = Postgres(tmp_path, None if certificate == "none" else authority)
    if certificate != "none":
        authority.issue(store.package, "DNS:other.test")
        (store.directory / "data/pg_hba.conf").write_text("hostssl all all 127.0.0.1/32 scram-sha-256\n")
    keys = keys_of(store, MODES)
    with store.run(), Server("data", **variables(store, keys)) as node:
        trust(node, authority.pem if certificate == "for another host" else Authority(tmp_path, "other").pem)
        assert reached(node.start(), store, keys) == expected
        assert ("is not verified" in node.log()) == (certificate != "none")


def test_an_older_deployment_stops_verifying_only_after_a_confirmation(tmp_path):
    store = Postgres(tmp_path, Authority(tmp_path))
    keys = keys_of(store, ["require", "verify-full"])
    with store.run(), Server("data") as node:
        node.make_older().variables = variables(store, keys)
        (weaker,) = [name for name, value in node.variables.items() if "sslmode=require" in value]
        assert reached(node.confirm_variables(weaker).start(), store, keys) == {"require"}


def test_a_stored_target_keeps_verifying_until_its_mode_changes(tmp_path):
    store = Postgres(tmp_path, Authority(tmp_path))
    with store.run(), Server("data") as node:
        # Without `sslmode`, this command stores the same record as version 0.3.0.
        url = f"postgres://ann@127.0.0.1:{store.port}/postgres?table=events"
        node.start().control("event", "target", "add", "kept", "--url", url, check=True)
        set_target(node, store, "kept", keys_of(store, [""])["default"])
        assert reached(node, store, ["kept"]) == set() and "UnknownIssuer" in targets(node)["kept"]["failure"]
        set_target(node, store, "kept", keys_of(store, ["require"])["require"])
        wait_until(lambda: store.namespace("require"), tell=node.log_tail)


@pytest.mark.parametrize(("other_cas", "expected"), [(0, {"verify-ca"}), (16, set())])
def test_verify_ca_ignores_the_host_for_ssl_cert_file_unless_that_is_a_bundle(tmp_path, other_cas, expected):
    authority = Authority(tmp_path)
    store = Postgres(tmp_path, authority)
    authority.issue(store.package, "DNS:other.test")
    authorities = [authority, *(Authority(tmp_path, f"other{number}") for number in range(other_cas))]
    (file := tmp_path / "trusted.pem").write_text("".join(one.pem.read_text() for one in authorities))
    keys = keys_of(store, ["verify-ca", "verify-full"])
    with store.run(), Server("data", SSL_CERT_FILE=str(file), **variables(store, keys)) as node:
        assert reached(node.start(), store, keys) == expected
