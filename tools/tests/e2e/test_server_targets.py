"""Other services that `bucketsd server` reaches through MinIO's variables, and the certificates that it trusts for them."""

import contextlib
import http.server
import json
import shutil
import ssl
import subprocess
import threading
from urllib.parse import unquote, urlsplit

import httpx
import pytest
from minio import Minio
from minio.credentials import LdapIdentityProvider

import brokers
from bucketsd import TARGET, free_port, wait_until, wrong_clock
from certificates import KEY, Authority
from errors import refused
from programs import Service, running
from server_command import BODY, Server
from test_sign_in import Provider, directory_server, sign_in


def variables(prefix, suffix="", **settings):
    return {f"MINIO_{prefix}_{key}{suffix}": value for key, value in settings.items()}


@contextlib.contextmanager
def receiver(certificate, key):
    """The URL of an HTTPS server, and the path, the token and the body of each request."""
    received = []

    class Hook(Service):
        def do_POST(self):
            received.append((self.path, self.headers["authorization"], self.rfile.read(int(self.headers["content-length"])).decode()))
            self.send_response(204)
            self.end_headers()

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with http.server.HTTPServer(("127.0.0.1", 0), Hook) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield f"https://127.0.0.1:{server.server_port}", received
        finally:
            server.shutdown()


def trust(node, *files):
    (folder := node.directory / "home/.minio/certs/CAs").mkdir(parents=True)
    (folder / "README").write_text("no certificate")
    for file in files:
        shutil.copy(file, folder)


def notify(s3, target, event="s3:ObjectCreated:*"):
    rule = {"QueueArn": f"arn:minio:sqs::{target}:webhook", "Events": [event]}
    s3.put_bucket_notification_configuration(Bucket="kept", NotificationConfiguration={"QueueConfigurations": [rule]})


@pytest.mark.long
@pytest.mark.parametrize("name", ["certs/CAs/ca.crt", "machine.pem"])
def test_outgoing_connections_follow_changed_cas(tmp_path, name):
    authority, other = Authority(tmp_path), Authority(tmp_path, "other")
    machine = shutil.copy(other.pem, tmp_path / "machine.pem")
    with receiver(*authority.issue("hook")) as (url, received), Server("data", SSL_CERT_FILE=str(machine)) as node:
        node.variables |= variables("NOTIFY_WEBHOOK", ENABLE="on", ENDPOINT=url)
        node.arguments = ["--certs-dir", tmp_path / "certs"]
        node.start().store_encrypted()
        s3 = node.client()
        notify(s3, "_")

        def put_until(key, condition):
            wait_until(lambda: s3.put_object(Bucket="kept", Key=key) and condition(), tell=node.log_tail)

        def deliver(key):
            s3.put_object(Bucket="kept", Key=key)
            wait_until(lambda: any(key in body for _, _, body in received), tell=node.log_tail)

        (file := tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(authority.pem, file)
        deliver("after-adding")
        file.write_text(other.pem.read_text()[:200])
        put_until("any", lambda: "the old CAs of" in node.log())
        deliver("half-written")
        before = len(node.log())
        shutil.copy(other.pem, file)
        put_until("any", lambda: "UnknownIssuer" in node.log()[before:])


def test_webhooks_for_events_and_the_audit_log(tmp_path):
    authority = Authority(tmp_path)
    with receiver(*authority.issue("hook")) as (url, received), Server("data") as node:
        trust(node, authority.pem)
        node.variables = {
            **variables("NOTIFY_WEBHOOK", ENABLE="on", ENDPOINT=f"{url}/default"),
            **variables("NOTIFY_WEBHOOK", "_MY_APP", ENABLE="on", ENDPOINT=f"{url}/app", AUTH_TOKEN="hidden", QUEUE_DIR="/queue"),
            **variables("NOTIFY_WEBHOOK", "_OFF", ENABLE="off", ENDPOINT=url),
            **variables("AUDIT_WEBHOOK", "_main", ENABLE="on", ENDPOINT=f"{url}/audit", AUTH_TOKEN="Basic hidden"),
        }
        node.start().store_encrypted()
        s3 = node.client()

        def wait_for(path, token, text):
            wait_until(lambda: any(one[:2] == (path, token) and text in one[2] for one in received), tell=node.log_tail)

        node.tool("mc", "alias", "set", "it", node.endpoint, node.access_key, node.secret_key)
        arns = json.loads(node.tool("mc", "admin", "info", "--json", "it"))["info"]["sqsARN"]
        assert arns == ["arn:minio:sqs::MY_APP:webhook", "arn:minio:sqs::_:webhook"]
        node.tool("mc", "event", "add", "it/kept", arns[0])
        s3.put_object(Bucket="kept", Key="scan.pdf")
        wait_for("/app", "Bearer hidden", "scan.pdf")
        wait_for("/audit", "Basic hidden", "scan.pdf")
        # By default, mc also asks for the events of reads.
        s3.get_object(Bucket="kept", Key="scan.pdf")
        wait_for("/app", "Bearer hidden", "s3:ObjectAccessed:Get")
        notify(s3, "_", "s3:ObjectCreated:PutTagging")
        s3.put_object_tagging(Bucket="kept", Key="scan.pdf", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        wait_for("/default", None, "s3:ObjectCreated:PutTagging")
        ignored = [name for name in node.variables if f"{name} is ignored" in node.log()]
        assert ignored == ["MINIO_NOTIFY_WEBHOOK_QUEUE_DIR_MY_APP", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_OFF"]
        assert "hidden" not in node.log() and "README is not trusted" in node.log()


def test_the_last_line_for_a_listener_is_json():
    with Server("data") as node:
        node.start().store_encrypted()
        s3 = node.client()
        s3.put_bucket_notification_configuration(Bucket="kept", NotificationConfiguration={"EventBridgeConfiguration": {}})
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:ListenBucketNotification", "Resource": "arn:aws:s3:::kept"}
        s3.put_bucket_policy(Bucket="kept", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        with httpx.stream("GET", f"{node.endpoint}/kept?events=s3:ObjectRemoved:*", timeout=60) as answer:
            s3.delete_bucket_policy(Bucket="kept")
            assert [json.loads(line) for line in answer.iter_lines()] == [{"Records": None}]


@pytest.mark.parametrize("fault", [None, "not valid for name", "expired", "UnknownIssuer"])
def test_a_self_signed_certificate_must_be_listed_and_valid(tmp_path, fault):
    certificate, key = tmp_path / "hook.crt", tmp_path / "hook.key"
    name = "DNS:other.test" if fault == "not valid for name" else "IP:127.0.0.1"
    extensions = ["-addext", f"subjectAltName={name}", "-addext", "basicConstraints=critical,CA:TRUE"]
    command = ["openssl", "req", "-x509", *KEY, "-keyout", key, "-out", certificate, "-days", "1", "-subj", "/CN=hook", *extensions]
    subprocess.run(command, env=wrong_clock(-3 * 86_400) if fault == "expired" else None, check=True, capture_output=True)
    with receiver(certificate, key) as (url, received), Server("data", **variables("NOTIFY_WEBHOOK", ENABLE="on", ENDPOINT=url)) as node:
        trust(node, Authority(tmp_path).pem if fault == "UnknownIssuer" else certificate)
        node.start().store_encrypted()
        notify(node.client(), "_")
        node.client().put_object(Bucket="kept", Key="key")
        wait_until(lambda: received or (fault and fault in node.log()), tell=node.log_tail)
        assert bool(received) == (fault is None)


@pytest.mark.long
@pytest.mark.parametrize("kind", [brokers.Nats, brokers.RabbitMq, brokers.Kafka])
def test_message_brokers(tmp_path, kind):
    broker, authority = kind(tmp_path), Authority(tmp_path)
    address = f"127.0.0.1:{broker.port}"
    if kind is brokers.Nats:
        settings = variables("NOTIFY_NATS", ENABLE="on", ADDRESS=address, SUBJECT="photos", JETSTREAM="on")
    elif kind is brokers.RabbitMq:
        port, (certificate, key) = free_port(), authority.issue("rabbit")
        (file := tmp_path / "rabbitmq.conf").write_text(
            f"listeners.ssl.1 = 127.0.0.1:{port}\nssl_options.certfile = {certificate}\nssl_options.keyfile = {key}\n"
        )
        broker.environment["RABBITMQ_CONFIG_FILE"] = str(file)
        settings = variables("NOTIFY_AMQP", ENABLE="on", URL=f"amqps://guest:guest@127.0.0.1:{port}/", ROUTING_KEY="photos")
    else:
        url = urlsplit(broker.add_tls_and_sasl(*authority.issue("kafka")))
        settings = variables("NOTIFY_KAFKA", ENABLE="on", BROKERS=f"127.0.0.1:{url.port}", TOPIC="photos", TLS="on", SASL="on")
        settings |= variables("NOTIFY_KAFKA_SASL", USERNAME=url.username, PASSWORD=unquote(url.password))
    with broker.run(), Server("data", **settings) as node:
        broker.prepare()
        trust(node, authority.pem)
        node.start().store_encrypted()
        notify(node.client(), "_", "s3:ObjectRemoved:*")
        node.client().delete_object(Bucket="kept", Key="object")
        wait_until(lambda: node.metric("buckets_events_delivered_total") >= 1, 40, node.log_tail)
        assert json.loads(broker.receive(1)[0])["Key"] == "kept/object"


@pytest.mark.long
def test_identity_providers(tmp_path):
    openid, ldap = free_port(), free_port()
    # As in a compose file, the node reaches the provider by another name than the issuer has.
    discovery = f"http://localhost:{openid}/.well-known/openid-configuration"
    settings = {
        **variables("IDENTITY_OPENID", "_MAIN", CONFIG_URL=discovery, CLIENT_ID="buckets", CLAIM_NAME="groups"),
        **variables("IDENTITY_LDAP_SERVER", ADDR=f"127.0.0.1:{ldap}", INSECURE="on"),
        **variables("IDENTITY_LDAP_LOOKUP_BIND", DN="uid=otto,ou=people,dc=org", PASSWORD="password-of-otto"),
        **variables("IDENTITY_LDAP_USER_DN_SEARCH", BASE_DN="ou=people,dc=org", FILTER="(&(objectClass=inetOrgPerson)(uid=%s))"),
        **variables("IDENTITY_LDAP_GROUP_SEARCH", BASE_DN="ou=groups,dc=org", FILTER="(member=%d)"),
    }
    with Server("data", **settings) as node:
        node.start().store_encrypted()
        node.beside("group", "add", "readers")
        node.beside("policy", "attach", "readonly", "--group", "readers")
        with running(["node", TARGET / "openid/provider.mjs", openid], openid), directory_server(tmp_path, ldap):
            provider = Provider(openid)
            keys = sign_in(node, provider.token("anna", groups=["readonly"]))["Credentials"]
            s3 = node.client(keys["AccessKeyId"], keys["SecretAccessKey"], session_token=keys["SessionToken"])
            assert s3.get_object(Bucket="kept", Key="object")["Body"].read() == BODY
            with refused(403):
                sign_in(node, provider.token("otto", groups=["readers"], policy="readonly"))
            with refused(400):
                sign_in(node, provider.token("anna", client="other", groups=["readonly"]))
            anna = LdapIdentityProvider(node.endpoint, "anna", "password-of-anna")
            assert Minio(f"{node.host}:{node.port}", credentials=anna, secure=False).get_object("kept", "object").read() == BODY
        assert "is ignored" not in node.log() and "password-of" not in node.log()
