"""Targets of notifications that are added while the nodes run, with `bucketsctl` and with `mc admin config`."""

import base64
import contextlib
import json
import shlex
import subprocess

import pytest

import brokers
from bucketsd import clean_environment, wait_until
from deployment import Deployment
from programs import Service, program
from server_command import Server
from test_secret import change_file


@contextlib.contextmanager
def webhook():
    """A URL, and the path, the token and the key of each event that it accepts. The path /down accepts none."""
    received = []

    class Hook(Service):
        def do_POST(self):
            key = self.document()["Key"]
            if self.path != "/down":
                received.append((self.path, self.headers["authorization"], key))
            self.send_response(503 if self.path == "/down" else 204)
            self.end_headers()

    with Hook.run() as url:
        yield url, received


@contextlib.contextmanager
def audit_log():
    """The variables with which a node sends its audit log here, and the entries."""
    entries = []

    class Log(Service):
        def do_POST(self):
            entries.extend(map(json.loads, self.rfile.read(int(self.headers["content-length"])).splitlines()))
            self.send_response(204)
            self.end_headers()

    with Log.run() as url:
        yield {"MINIO_AUDIT_WEBHOOK_ENABLE": "on", "MINIO_AUDIT_WEBHOOK_ENDPOINT": url}, entries


@pytest.fixture(scope="module")
def hook():
    with webhook() as running:
        yield running


@pytest.fixture(scope="module")
def node(hook):
    fixed = {"ENABLE": "on", "ENDPOINT": hook[0], "AUTH_TOKEN": "hidden"}
    variables = {f"MINIO_NOTIFY_WEBHOOK_{key}_FIXED": value for key, value in fixed.items()}
    with Server("data", MINIO_API_CORS_ALLOW_ORIGIN="http://shop.test", **variables) as server:
        yield server.start()


def environment(node):
    url = node.endpoint.replace("//", f"//{node.access_key}:{node.secret_key}@")
    return clean_environment() | {"HOME": str(node.directory / "client"), "MC_HOST_it": url}


def mc(node, line, works=True):
    done = subprocess.run([program("mc"), *shlex.split(line)], env=environment(node), capture_output=True, text=True, timeout=120)
    assert (done.returncode == 0) == works, done
    return done.stdout + done.stderr


def shown(node, name):
    (entry,) = json.loads(mc(node, f"admin config get it {name} --json"))["config"]
    return {pair["key"]: pair["value"] for pair in entry["kv"]}


def targets(node):
    return {target["name"]: target for target in json.loads(node.control("event", "target", "list", "--json", check=True).stdout)}


def notifying(node, name, kind="webhook"):
    """A client, after it has created a bucket with a rule for the target of the same name."""
    s3 = node.client(retries=3)
    s3.create_bucket(Bucket=name)
    rule = {"QueueArn": f"arn:minio:sqs::{name}:{kind}", "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(Bucket=name, NotificationConfiguration={"QueueConfigurations": [rule]})
    return s3


def test_a_job_that_runs_twice_leaves_one_target_and_one_rule(node, hook, tmp_path):
    url, received = hook
    rule = "it/twice arn:minio:sqs::1:webhook --event put --suffix .jpg"
    for _ in range(2):
        keys = f"endpoint={url}/one auth_token='Basic dXNlcg==' queue_limit=0 queue_dir={tmp_path}/queue client_cert="
        assert "restart" not in mc(node, f"admin config set it notify_webhook:1 {keys}")
        mc(node, "mb -p it/twice")
        mc(node, f"event add -p {rule}")
    assert "overlapping" in mc(node, f"event add {rule}", works=False)
    assert len(mc(node, "event ls it/twice").splitlines()) == 1
    node.client().put_object(Bucket="twice", Key="a.jpg")
    wait_until(lambda: ("/one", "Basic dXNlcg==", "twice/a.jpg") in received, tell=node.log_tail)
    assert not (tmp_path / "queue").exists()

    mc(node, "event add it/twice arn:minio:sqs::1:webhook --event delete")
    mc(node, f"event rm {rule}")
    mc(node, f"event add {rule}")
    assert [json.loads(line)["id"] for line in mc(node, "event ls it/twice --json").splitlines()] == ["rule-2", "rule-3"]


def test_the_settings_in_force_are_shown_without_secrets(node, hook):
    url = hook[0].replace("//", "//ann:hidden@") + "/events-of-the-shop/hidden0123-ABCDE/hiddenqwzrtplkjhgfdsx?key=hidden"
    node.control("event", "target", "add", "chat", "--url", url, check=True)
    exported = mc(node, "admin config export it")
    for line in ("api cors_allow_origin=http://shop.test", "storage_class standard=EC:0", f"notify_webhook:FIXED endpoint={hook[0]} "):
        assert line in exported
    assert targets(node)["chat"]["url"].endswith("/events-of-the-shop/*redacted*/*redacted*?*redacted*")
    assert "hidden" not in exported + str(targets(node)) + node.log()
    assert "arn:minio:sqs::chat:webhook" in mc(node, "admin info it --json")
    assert shown(node, "compression") == {"enable": "off"}
    assert "notify_kafka" in mc(node, "admin config get it")
    assert "MINIO_NOTIFY_KAFKA_BROKERS" in mc(node, "admin config set it notify_kafka --env")


@pytest.mark.long
def test_changes_are_audited_without_secrets(hook):
    url = hook[0].replace("//", "//ann:hidden@") + "/hidden?key=hidden"
    with audit_log() as (variables, entries), Server("data", **variables) as node:
        node.start().control("event", "target", "add", "one", "--url", url, check=True)
        assert node.control("event", "target", "add", "a/b", "--url", url).returncode
        mc(node, f"admin config set it notify_webhook:two endpoint={hook[0]}/hidden auth_token=hidden")
        node.control("event", "target", "remove", "one", check=True)
        mc(node, "admin config reset it notify_webhook:two")
        added = {"scheme": "http", "host": hook[0].removeprefix("http://"), "isShared": False, "isOff": False}
        expected = [{"addNotificationTarget": {"name": name, **added}} for name in ("one", "two")]
        expected += [{"removeNotificationTarget": {"name": name}} for name in ("one", "two")]
        wait_until(lambda: [one["details"] for one in entries if one.get("details") in expected] == expected, tell=lambda: entries)
        assert "hidden" not in str(entries) + node.log()


@pytest.mark.long
def test_a_change_keeps_the_other_keys_and_the_waiting_events(node, hook):
    url, received = hook
    change = "admin config set it notify_webhook:app"
    mc(node, f"""{change} endpoint={url}/down auth_token=hidden 'comment="for a=b"'""")
    notifying(node, "app").put_object(Bucket="app", Key="first")
    mc(node, f"{change} endpoint={url}/app enable=off")
    starts = node.log().count("serving S3")
    mc(node, "admin service restart it --json")
    wait_until(lambda: node.log().count("serving S3") > starts)
    node.wait_ready()
    wait_until(lambda: targets(node)["app"]["waiting"] == 1)
    assert "switched off" in targets(node)["app"]["failure"]
    assert shown(node, "notify_webhook:app") == {
        "endpoint": f"{url}/app",
        "auth_token": "*redacted*",
        "comment": "for a=b",
        "enable": "off",
    }
    mc(node, f"{change} auth_token=*redacted* enable=on")
    wait_until(lambda: ("/app", "Bearer hidden", "app/first") in received)
    with webhook() as (other, _):
        assert "set auth_token again" in mc(node, f"{change} endpoint={other}", works=False)
    mc(node, "admin config reset it notify_webhook:app auth_token")
    node.client().put_object(Bucket="app", Key="second")
    wait_until(lambda: ("/app", None, "app/second") in received)

    mc(node, f"{change} endpoint={url}/down")
    node.client().put_object(Bucket="app", Key="third")
    wait_until(lambda: targets(node)["app"]["failure"])
    reset = "admin config reset it notify_webhook:app"
    assert "mc event rm" in mc(node, reset, works=False)
    mc(node, "event rm it/app --force")
    assert "discard:" in mc(node, reset, works=False)
    node.control("event", "target", "add", "app", "--url", "discard:", check=True)
    wait_until(lambda: targets(node)["app"]["waiting"] == 0)
    mc(node, reset)
    assert "app" not in targets(node)


@pytest.mark.long
def test_each_refusal_says_what_to_do(node, hook):
    url, before = hook[0], set(targets(node))
    host = url.removeprefix("http://")
    mc(node, f"admin config set it notify_webhook:FIXED endpoint={url}")
    for line, expected in [
        ("set it api cors_allow_origin=hidden", "Use MINIO_API_CORS_ALLOW_ORIGIN"),
        ("set it api requests_max=7", "requests_per_core_max"),
        (f"set it audit_webhook:log endpoint={url}", "MINIO_AUDIT_WEBHOOK_ENABLE_log, MINIO_AUDIT_WEBHOOK_ENDPOINT_log"),
        ("reset it compression", "MINIO_COMPRESSION_ENABLE"),
        (f"set it notify_nsq:x nsqd_address={host}", "use notify_webhook"),
        (f"set it notify_redis:x address={host} key=a format=journal", "namespace or access"),
        (f"set it notify_mqtt:x broker=ws://ann:hidden@{host} topic=a", "tcp://HOST:PORT"),
        (f"set it notify_postgres:x connection_string=postgres://ann:hidden@{host} table=a.b", "search_path"),
        (f"set it notify_webhook:x endpoint={url} client_key=own.key", "files of a node"),
        (f"set it notify_amqp:x url=amqps://{host}?keyfile=own.key exchange=a", "files of a node"),
        (f"set it notify_webhook:x endpoint={url} tokn=hidden", "no such key"),
        (f"set it notify_webhook:a/b endpoint={url}", "The name of a target"),
        ("set it notify_webhook:x endpoint=file:///own", "https://"),
        ("set it notify_webhook:x auth_token=hidden", "endpoint: it is required"),
        (f"set it notify_webhook:FIXED endpoint={url}/other", "MINIO_NOTIFY_"),
        (f"set it notify_kafka:x brokers={host} topic=a tls=on tls_skip_verify=on", "always verified"),
        (f"set it notify_nats:x address={host} subject=a", "jetstream=on"),
        (f"set it notify_amqp:x url=amqp://{host} exchange={'x' * 256}", "255 bytes"),
        ("get it notify_webhook:x", "there is no target"),
        ("reset it notify_kafka:FIXED", "there is no target"),
        ("history it", "audit log"),
    ]:
        said = mc(node, f"admin config {line} --json", works=False)
        assert expected in said and "hidden" not in json.loads(said)["error"]["cause"]["message"], said
    assert set(targets(node)) == before


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "keys"),
    [
        ("kafka", "brokers=HOST,HOST topic=a tls=on sasl=on sasl_username=a@b sasl_password=hidden/# sasl_mechanism=sha512"),
        ("nats", "address=HOST subject=a.b token=hidden jetstream=on"),
        ("amqp", "url=amqp://HOST/%2f exchange=a+b routing_key=c&d"),
    ],
)
def test_the_keys_of_a_broker_outlast_a_change(node, hook, kind, keys):
    keys = keys.replace("HOST", hook[0].removeprefix("http://"))
    for change in (keys, "comment=changed"):
        mc(node, f"admin config set it notify_{kind}:keys-{kind} {change}")
    pairs = (pair.split("=") for pair in keys.split())
    expected = {key: "*redacted*" if "hidden" in value else value for key, value in pairs}
    assert expected.items() <= shown(node, f"notify_{kind}:keys-{kind}").items()


@pytest.mark.long
@pytest.mark.parametrize("kind", ["nats", "amqp", "kafka"])
def test_a_broker_that_mc_has_added_gets_events(node, tmp_path, kind):
    broker = {"nats": brokers.Nats, "amqp": brokers.RabbitMq, "kafka": brokers.Kafka}[kind](tmp_path)
    host = f"127.0.0.1:{broker.port}"
    keys = {
        "nats": f"address={host} subject=photos jetstream=on ping_interval=0",
        "amqp": f"url=amqp://guest:guest@{host} routing_key=photos exchange_type=direct durable=false delivery_mode=0",
        "kafka": f"brokers={host} topic=photos tls=off tls_skip_verify=off tls_client_auth=0 sasl=off client_tls_key= version=",
    }
    with broker.run():
        broker.prepare()
        mc(node, f"admin config set it notify_{kind}:{kind} {keys[kind]} queue_dir= queue_limit=0")
        notifying(node, kind, kind).put_object(Bucket=kind, Key="key")
        assert json.loads(broker.receive(1)[0])["Key"] == f"{kind}/key"


@pytest.mark.long
def test_mc_watches_all_buckets_but_gateways_and_also_new_ones(tmp_path):
    heard = tmp_path / "heard"
    with Server("data") as node, Server("data") as remote, heard.open("w") as output:
        s3 = node.start().client()
        remote.start().client().create_bucket(Bucket="far")
        (secret := tmp_path / "secret").write_text(remote.secret_key)
        keys = ["--remote-access-key", remote.access_key, "--remote-secret-file", secret]
        node.control("gateway", "add", "far", "--remote-endpoint", remote.endpoint, "--bucket", "far", *keys, check=True)
        with subprocess.Popen([program("mc"), "watch", "it"], env=environment(node), stdout=output, stderr=output) as watch:
            try:
                for bucket in ("first", "second"):
                    s3.create_bucket(Bucket=bucket)
                    wait_until(
                        lambda at=bucket: s3.put_object(Bucket=at, Key="key") and f"{at}/key" in heard.read_text(), tell=heard.read_text
                    )
            finally:
                watch.kill()


@pytest.mark.long
def test_all_nodes_use_a_target_which_is_encrypted_and_outlasts_the_secret(hook, tmp_path):
    url, received = hook
    (token := tmp_path / "token").write_text("${HOME}-hidden\n")
    with Deployment(disks=1, ec="2+1") as deployment:
        first, second, third = deployment.format().start().nodes
        first.control("event", "target", "add", "all", "--url", f"{url}/hidden-path", "--token-file", token, check=True)
        wait_until(lambda: "all" in targets(second))
        notifying(second, "all")
        former, newer = deployment.root(deployment.file.read_text(), "secret"), base64.b64encode(b"n" * 32).decode()
        change_file(deployment, f'secret = "{former}"', f'secret = "{former}"\nother_secret = "{newer}"')
        change_file(deployment, f'secret = "{former}"\nother_secret = "{newer}"', f'secret = "{newer}"\nother_secret = "{former}"')
        first.control("secret", "renew", check=True)
        change_file(deployment, f'\nother_secret = "{former}"', "")
        first.terminate()
        assert first.has_on_disks(b"notification-target/all")
        assert not first.has_on_disks(b"hidden-path") and not first.has_on_disks(b"}-hidden")
        for number in range(12):
            third.client(retries=5).put_object(Bucket="all", Key=str(number), Body=b"x")
        expected = {("/hidden-path", "Bearer ${HOME}-hidden", f"all/{number}") for number in range(12)}
        wait_until(lambda: expected <= set(received), tell=third.log_tail)


def test_a_target_stops_being_shared_only_on_request(node):
    add = ("event", "target", "add", "common", "--url", "discard:")
    node.control(*add, "--shared", check=True)
    done = node.control(*add)
    assert done.returncode and "--unshare" in done.stderr and targets(node)["common"]["isShared"]
    node.control(*add, "--unshare", check=True)
    assert not targets(node)["common"]["isShared"]
    node.control("event", "target", "remove", "common", check=True)
