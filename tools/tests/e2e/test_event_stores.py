"""Events reach Redis, MQTT and PostgreSQL, with MinIO's variables, keys and formats."""

import shlex
import subprocess
from urllib.parse import unquote_plus

import boto3
import pytest

from bucketsd import clean_environment, free_port, wait_until
from certificates import Authority
from event_stores import PASSWORD, Mosquitto, Postgres, Redis
from programs import program, running
from server_command import Server
from test_notification_targets import mc, shown, targets
from test_server_targets import trust

SUBSYSTEMS = {Redis: "redis", Mosquitto: "mqtt", Postgres: "postgres"}
TYPES = SUBSYSTEMS | {Postgres: "postgresql"}
ODD_KEY = "a b+é'); --\r\n$1%20\\"
ODD_NAME = "a'b\"; c&d=é%41"


def all_keys(store, name):
    """The target `all` gets each event, and `last` keeps the last one of each object."""
    if isinstance(store, Mosquitto):
        return {"all": store.keys(name)}
    return {"all": store.keys(name) | {"format": "access"}, "last": store.keys("last")}


def variables(store, keys):
    prefix = f"MINIO_NOTIFY_{SUBSYSTEMS[type(store)].upper()}"
    return {f"{prefix}_{key.upper()}_{name}": value for name, pairs in keys.items() for key, value in (pairs | {"enable": "on"}).items()}


def set_target(node, store, name, keys):
    pairs = shlex.join(f"{key}={value}" for key, value in keys.items())
    mc(node, f"admin config set it notify_{SUBSYSTEMS[type(store)]}:{name} {pairs}")


def notifying(s3, store, names, more_events=()):
    s3.create_bucket(Bucket="bucket")
    events = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", *more_events]
    rules = [{"QueueArn": f"arn:minio:sqs::{name}:{TYPES[type(store)]}", "Events": events} for name in names]
    s3.put_bucket_notification_configuration(Bucket="bucket", NotificationConfiguration={"QueueConfigurations": rules})
    return s3


def summary(record):
    found = record["s3"]["object"]
    return unquote_plus(found["key"]), record["eventName"], found.get("size")


def wait_for_delivery(node, count):
    wait_until(lambda: node.metric("buckets_events_delivered_total") >= count, tell=node.log_tail)


@pytest.mark.parametrize("kind", SUBSYSTEMS)
def test_events_arrive_with_tls_and_outlast_a_restart_of_the_server(tmp_path, kind):
    authority = Authority(tmp_path)
    store = kind(tmp_path, authority)
    keys = all_keys(store, ODD_NAME)
    with Server("data", **variables(store, keys)) as node:
        trust(node, authority.pem)
        s3 = notifying(node.start().client(), store, keys, ["s3:ObjectAccessed:*"])
        with store.run():
            s3.put_object(Bucket="bucket", Key=ODD_KEY, Body=b"x")
            s3.put_object(Bucket="bucket", Key="gone", Body=b"x")
            wait_for_delivery(node, 2 * len(keys))
            if kind is Redis:
                store.ask("save")
        for size in (2, 3, 4):
            s3.put_object(Bucket="bucket", Key=ODD_KEY, Body=b"x" * size)
        s3.delete_object(Bucket="bucket", Key="gone")
        wait_until(lambda: targets(node)["all"]["failure"], tell=node.log_tail)
        with store.run():
            wait_for_delivery(node, 6 * len(keys))
            # The event of a read is appended, but replaces no entry in the format `namespace`.
            s3.head_object(Bucket="bucket", Key=ODD_KEY)
            wait_for_delivery(node, 7 * len(keys))
            arrived = [summary(record) for record in store.records(ODD_NAME)]
            assert [size for key, _, size in arrived if key == ODD_KEY] == [1, 2, 3, 4, 4]
            assert [name for key, name, _ in arrived if key == "gone"] == ["s3:ObjectCreated:Put", "s3:ObjectRemoved:Delete"]
            if "last" in keys:
                last = {key: summary(record) for key, record in store.namespace("last").items()}
                assert last == {f"bucket/{ODD_KEY}": (ODD_KEY, "s3:ObjectCreated:Put", 4)}
        assert targets(node)["all"]["arn"] == f"arn:minio:sqs::all:{TYPES[kind]}"
        assert "is ignored" not in node.log() and "hidden" not in node.log() + str(targets(node))


@pytest.mark.long
@pytest.mark.parametrize("kind", SUBSYSTEMS)
def test_the_entries_are_those_of_minio(tmp_path, kind):
    store, port = kind(tmp_path), free_port()

    def entries(s3, name):
        notifying(s3, store, all_keys(store, name))
        steps = [
            lambda: s3.put_object(Bucket="bucket", Key="a b+é", Body=b"x"),
            lambda: s3.put_object(Bucket="bucket", Key="gone", Body=b"xx"),
            lambda: s3.delete_object(Bucket="bucket", Key="gone"),
            lambda: (
                s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"}),
                s3.put_object(Bucket="bucket", Key="marked", Body=b"xxx"),
            ),
            lambda: s3.delete_object(Bucket="bucket", Key="marked"),
        ]
        # MinIO keeps no order.
        for count, step in enumerate(steps, 1):
            step()
            wait_until(lambda count=count: len(store.records(name)) == count)
        journal = [summary(record) for record in store.records(name)]
        if kind is Mosquitto:
            return journal
        wait_until(lambda: "Marker" in store.namespace(f"last_{name}").get("bucket/marked", {}).get("eventName", ""))
        return journal, {key: summary(record) for key, record in store.namespace(f"last_{name}").items()}

    def settings(name):
        # Both find a table by its name in small letters.
        spelled = str.upper if kind is Postgres else str
        last = {} if kind is Mosquitto else {"last": store.keys(spelled(f"last_{name}"))}
        return variables(store, all_keys(store, spelled(name)) | last)

    root = {"MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "password", "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
    environment = clean_environment() | root | settings("theirs") | {"HOME": str(tmp_path)}
    command = [program("minio"), "server", tmp_path / "minio", "--address", f"127.0.0.1:{port}"]
    with store.run(), running(command, port, env=environment), Server("data", **settings("ours")) as node:
        keys = {"aws_access_key_id": "admin", "aws_secret_access_key": "password"}
        minio = boto3.client("s3", "us-east-1", endpoint_url=f"http://127.0.0.1:{port}", **keys)
        assert entries(node.start().client(), "ours") == entries(minio, "theirs")


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "more"),
    [
        (Redis, {"format": "access", "user": "default"}),
        (Mosquitto, {"qos": "2", "keep_alive_interval": "0s"}),
        (Postgres, {"format": "access", "max_open_connections": "2"}),
    ],
)
def test_mc_adds_a_target_whose_keys_outlast_a_change(tmp_path, kind, more):
    store = kind(tmp_path)
    keys = store.keys("events") | more
    with store.run(), Server("data") as node:
        set_target(node.start(), store, "all", {key: value.replace(PASSWORD, "wrong") for key, value in keys.items()})
        s3 = notifying(node.client(), store, ["all"])
        for number in range(100):
            s3.put_object(Bucket="bucket", Key=str(number))
        failure = wait_until(lambda: targets(node)["all"]["failure"], tell=node.log_tail).lower()
        assert "password" in failure or "notauthorized" in failure
        set_target(node, store, "all", keys)
        before = shown(node, f"notify_{SUBSYSTEMS[kind]}:all")
        set_target(node, store, "all", before | {"comment": "changed"})
        assert shown(node, f"notify_{SUBSYSTEMS[kind]}:all") == before | {"comment": "changed"}
        assert all(before[key] == keys[key] for key in before.keys() & keys.keys() - {"password", "connection_string"})
        s3.put_object(Bucket="bucket", Key="100")
        wait_for_delivery(node, 101)
        assert sorted(int(summary(record)[0]) for record in store.records("events")) == list(range(101))
        assert kind is not Mosquitto or {message["qos"] for message in store.received} == {2}
        assert f"arn:minio:sqs::all:{TYPES[kind]}" in mc(node, "admin info it --json")
        assert "hidden" not in mc(node, "admin config export it") + node.log()


@pytest.mark.long
@pytest.mark.parametrize("kind", SUBSYSTEMS)
def test_a_server_with_an_unknown_certificate_gets_nothing(tmp_path, kind):
    store = kind(tmp_path, Authority(tmp_path))
    with store.run(), Server("data", **variables(store, {"all": store.keys("events")})) as node:
        notifying(node.start().client(), store, ["all"]).put_object(Bucket="bucket", Key="key")
        assert "UnknownIssuer" in wait_until(lambda: targets(node)["all"]["failure"], tell=node.log_tail)


@pytest.mark.long
def test_a_locked_table_of_another_owner_gets_each_event_once(tmp_path):
    store = Postgres(tmp_path)
    keys = store.keys("shop") | {"format": "access"}
    keys["connection_string"] += " user=writer search_path='\"my events\", public'"
    with store.run(), Server("data", **variables(store, {"all": keys})) as node:
        store.ask(f"""
            CREATE SCHEMA "my events" CREATE TABLE shop (event_time timestamptz, event_data jsonb);
            ALTER ROLE ann SET search_path = "my events";
            CREATE USER writer PASSWORD '{PASSWORD}';
            GRANT USAGE ON SCHEMA "my events" TO writer;
            GRANT INSERT ON "my events".shop TO writer""")
        s3 = notifying(node.start().client(), store, ["all"])
        with subprocess.Popen(store.psql(), env=store.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as locker:
            print("BEGIN; LOCK shop; SELECT 1;", file=locker.stdin, flush=True)
            assert locker.stdout.readline() == "1\n"
            for key in ("a", "b", "a"):
                s3.put_object(Bucket="bucket", Key=key)
            wait_until(lambda: "statement timeout" in (targets(node)["all"]["failure"] or ""), tell=node.log_tail)
        wait_for_delivery(node, 3)
        assert sorted(summary(record)[0] for record in store.records("shop")) == ["a", "a", "b"]


@pytest.mark.long
def test_a_key_that_postgres_cannot_store_holds_up_nothing(tmp_path):
    store = Postgres(tmp_path)
    with store.run(), Server("data", **variables(store, {"last": store.keys("last")})) as node:
        s3 = notifying(node.start().client(), store, ["last"])
        for key in ("nul\0", "plain"):
            s3.put_object(Bucket="bucket", Key=key)
        wait_until(lambda: node.metric("buckets_events_set_aside") == 1, tell=node.log_tail)
        assert list(wait_until(lambda: store.namespace("last"))) == ["bucket/plain"]


def test_variables_that_cannot_be_carried_out_do_not_prevent_the_start():
    host = f"127.0.0.1:{free_port()}"
    wrong = {
        "WEBHOOK_{}_SAME": {"ENDPOINT": f"http://{host}"},
        "REDIS_{}_SAME": {"ADDRESS": host},
        "MQTT_{}_A": {"BROKER": f"ws://{host}", "TOPIC": "events"},
        "MQTT_{}_B": {"BROKER": f"tcp://{host}", "TOPIC": "events/#"},
        "POSTGRES_{}": {"CONNECTION_STRING": f"postgres://ann:hidden@{host}?sslrootcert=ca.pem", "TABLE": "events"},
    }
    enabled = {name: keys | {"ENABLE": "on"} for name, keys in wrong.items()}
    settings = {f"MINIO_NOTIFY_{name.format(key)}": value for name, keys in enabled.items() for key, value in keys.items()}
    with Server("data", **settings) as node:
        assert [target["arn"] for target in targets(node.start()).values()] == ["arn:minio:sqs::SAME:webhook"]
        assert all(why in node.log() for why in ("KEY_SAME: it is required", "WebSocket", "without +, #", "certs/CAs"))
        assert "hidden" not in node.log()
