"""Each of MinIO's settings for identity providers and event targets is carried out, is refused, or is listed as harmless.

The table below says which. The tests compare it with a real MinIO, with the manual, with `bucketsd server` and with `mc admin config`.
Other tests show the effect of the settings that are carried out, against real providers and brokers.
"""

import dataclasses
import json
import pathlib
import re
import shlex
import subprocess

import pytest

from bucketsd import clean_environment, free_port
from programs import program, running
from server_command import Server
from test_notification_targets import mc, shown

MANUAL = pathlib.Path(__file__).parents[3] / "docs/reference/minio-variables.md"
# Nothing listens here. A node contacts a target or a provider only when it needs it.
HOST = f"127.0.0.1:{free_port()}"
# A value that contains this word is a secret, which no log and no answer may show.
SECRET = "hidden"
QUEUE = {"QUEUE_DIR": "/queue", "QUEUE_LIMIT": "10", "COMMENT": "text"}


@dataclasses.dataclass
class Subsystem:
    """The keys of one of MinIO's subsystems, each with a value to try."""

    name: str
    # Carried out with MinIO's meaning. Together, these keys are a valid set-up.
    carried_out: dict
    # Carried out, too, but in a second start, where they replace keys of `carried_out`. An empty value removes a key.
    alternatives: dict = dataclasses.field(default_factory=dict)
    # Accepted, and named in the log as ignored.
    harmless: dict = dataclasses.field(default_factory=dict)
    # Each of these keys, added to `carried_out`, stops the start of a new deployment.
    refused: dict = dataclasses.field(default_factory=dict)
    # Keys of MinIO that have no row yet.
    undecided: str = ""

    @property
    def prefix(self):
        return f"MINIO_{self.name.upper()}_"

    @property
    def id(self):
        """Each target has its own ID. Providers have none."""
        return self.name.removeprefix("notify_").upper() if self.name.startswith("notify_") else None

    @property
    def entry(self):
        """The name in `mc admin config`."""
        return f"{self.name}:{self.id}" if self.id else self.name

    def variable(self, key):
        return self.prefix + key + (f"_{self.id}" if self.id else "")

    def variables(self, keys):
        return {self.variable(key): value for key, value in keys.items() if value}


OPENID = Subsystem(
    "identity_openid",
    carried_out={
        "ENABLE": "on",
        "CONFIG_URL": f"https://{HOST}/.well-known/openid-configuration",
        "CLIENT_ID": "buckets",
        "CLIENT_SECRET": SECRET,
        "CLAIM_NAME": "groups",
        "CLAIM_PREFIX": "store-",
        "CLAIM_USERINFO": "on",
        "SCOPES": "openid,groups",
        "DISPLAY_NAME": "Staff",
    },
    alternatives={"CLAIM_NAME": "", "CLAIM_PREFIX": "", "ROLE_POLICY": "readonly"},
    harmless={
        "COMMENT": "text",
        "REDIRECT_URI": f"https://{HOST}/oauth_callback",
        "REDIRECT_URI_DYNAMIC": "on",
        "KEYCLOAK_REALM": "main",
        "KEYCLOAK_ADMIN_URL": f"https://{HOST}/admin",
    },
    refused={"VENDOR": "keycloak"},
)


LDAP = Subsystem(
    "identity_ldap",
    carried_out={
        "ENABLE": "on",
        "SERVER_ADDR": HOST,
        "SERVER_INSECURE": "on",
        "LOOKUP_BIND_DN": "uid=otto,dc=org",
        "LOOKUP_BIND_PASSWORD": SECRET,
        "USER_DN_SEARCH_BASE_DN": "ou=people,dc=org",
        "USER_DN_SEARCH_FILTER": "(uid=%s)",
        "GROUP_SEARCH_BASE_DN": "ou=groups,dc=org",
        "GROUP_SEARCH_FILTER": "(member=%d)",
    },
    alternatives={"SERVER_INSECURE": "", "SERVER_STARTTLS": "on", "TLS_SKIP_VERIFY": "on"},
    harmless={"COMMENT": "text", "USER_DN_ATTRIBUTES": "mail,sshPublicKey"},
    refused={"SRV_RECORD_NAME": "ldaps"},
)


TARGETS = [
    Subsystem(
        "notify_webhook",
        carried_out={"ENABLE": "on", "ENDPOINT": f"https://{HOST}/hook", "AUTH_TOKEN": SECRET},
        harmless=QUEUE,
        refused={"CLIENT_CERT": "own.crt", "CLIENT_KEY": "own.key"},
    ),
    Subsystem(
        "notify_kafka",
        carried_out={
            "ENABLE": "on",
            "BROKERS": f"{HOST},{HOST}",
            "TOPIC": "events",
            "TLS": "on",
            "SASL": "on",
            "SASL_USERNAME": "ann",
            "SASL_PASSWORD": SECRET,
            "SASL_MECHANISM": "sha512",
        },
        harmless={
            **QUEUE,
            "VERSION": "3.6.0",
            "TLS_CLIENT_AUTH": "0",
            "BATCH_SIZE": "10",
            "BATCH_COMMIT_TIMEOUT": "1s",
            "COMPRESSION_CODEC": "gzip",
            "COMPRESSION_LEVEL": "1",
        },
        refused={"TLS_SKIP_VERIFY": "on", "CLIENT_TLS_CERT": "own.crt", "CLIENT_TLS_KEY": "own.key"},
    ),
    Subsystem(
        "notify_nats",
        carried_out={
            "ENABLE": "on",
            "ADDRESS": HOST,
            "SUBJECT": "events",
            "TLS": "on",
            "USERNAME": "ann",
            "PASSWORD": SECRET,
            "JETSTREAM": "on",
        },
        alternatives={"USERNAME": "", "PASSWORD": "", "TOKEN": SECRET},
        harmless={
            **QUEUE,
            "PING_INTERVAL": "10",
            "STREAMING_ASYNC": "on",
            "STREAMING_CLUSTER_ID": "main",
            "STREAMING_MAX_PUB_ACKS_IN_FLIGHT": "10",
        },
        refused={
            **dict.fromkeys(["TLS_SKIP_VERIFY", "TLS_HANDSHAKE_FIRST", "STREAMING"], "on"),
            **dict.fromkeys(["CERT_AUTHORITY", "CLIENT_CERT", "CLIENT_KEY", "NKEY_SEED", "USER_CREDENTIALS"], "own.pem"),
        },
    ),
    Subsystem(
        "notify_amqp",
        carried_out={"ENABLE": "on", "URL": f"amqp://{HOST}/shop", "EXCHANGE": "events", "ROUTING_KEY": "photos"},
        harmless={
            **QUEUE,
            **dict.fromkeys(["MANDATORY", "IMMEDIATE", "DURABLE", "NO_WAIT", "INTERNAL", "AUTO_DELETED", "PUBLISHER_CONFIRMS"], "on"),
            "EXCHANGE_TYPE": "fanout",
            "DELIVERY_MODE": "2",
        },
    ),
    Subsystem(
        "notify_mqtt",
        carried_out={"ENABLE": "on", "BROKER": f"ssl://{HOST}", "TOPIC": "events", "QOS": "2", "USERNAME": "ann", "PASSWORD": SECRET},
        harmless={**QUEUE, "KEEP_ALIVE_INTERVAL": "10s", "RECONNECT_INTERVAL": "10s"},
    ),
    Subsystem(
        "notify_redis",
        carried_out={"ENABLE": "on", "ADDRESS": HOST, "KEY": "events", "FORMAT": "access", "USER": "ann", "PASSWORD": SECRET},
        harmless=QUEUE,
    ),
    Subsystem(
        "notify_postgres",
        carried_out={"ENABLE": "on", "CONNECTION_STRING": f"postgres://ann:{SECRET}@{HOST}/shop", "TABLE": "events", "FORMAT": "access"},
        harmless={**QUEUE, "MAX_OPEN_CONNECTIONS": "2"},
    ),
]
SUBSYSTEMS = [OPENID, LDAP, *TARGETS]

# Buckets lacks these subsystems with all their keys. A provider stops the start with this variable.
MISSING_PROVIDERS = {
    "identity_plugin": ("URL", f"https://{HOST}"),
    "identity_tls": ("ENABLE", "on"),
    "policy_plugin": ("URL", f"https://{HOST}"),
}
# A node starts without such a target, and says so.
MISSING_TARGETS = ["notify_elasticsearch", "notify_mysql", "notify_nsq"]


def each(subsystems):
    return pytest.mark.parametrize("subsystem", subsystems, ids=lambda subsystem: subsystem.name)


def set_with_mc(node, subsystem, keys, works=True):
    pairs = shlex.join(f"{key.lower()}={value}" for key, value in keys.items() if value)
    return mc(node, f"admin config set it {subsystem.entry} {pairs}", works)


def check_values_in_force(node, subsystem, keys):
    in_force = shown(node, subsystem.entry)
    assert SECRET not in str(in_force)
    if keys.get("CLAIM_PREFIX"):
        # A node shows the whole name of the claim.
        keys = keys | {"CLAIM_NAME": keys["CLAIM_PREFIX"] + keys["CLAIM_NAME"], "CLAIM_PREFIX": ""}
    for key, value in keys.items():
        if value and key != "ENABLE" and SECRET not in value:
            assert in_force.get(key.lower()) == value, (subsystem.name, key, in_force)


@pytest.fixture(scope="module")
def node():
    with Server("data") as server:
        yield server.start()


def test_the_table_has_each_setting_of_minio(tmp_path):
    port = free_port()
    environment = clean_environment() | {"HOME": str(tmp_path), "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
    environment["MC_HOST_it"] = f"http://minioadmin:minioadmin@127.0.0.1:{port}"

    def keys(*subsystem):
        command = [program("mc"), "admin", "config", "set", "--json", "it", *subsystem]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=True)
        return {item["key"] for item in json.loads(done.stdout)["help"]["keysHelp"]}

    with running([program("minio"), "server", tmp_path / "data", "--address", f"127.0.0.1:{port}"], port, env=environment):
        subprocess.run([program("mc"), "ready", "it"], env=environment, capture_output=True, timeout=60, check=True)
        names = {name for name in keys() if name.startswith(("identity_", "notify_", "policy_"))}
        assert names == {*(subsystem.name for subsystem in SUBSYSTEMS), *MISSING_PROVIDERS, *MISSING_TARGETS}
        for subsystem in SUBSYSTEMS:
            rows = {*subsystem.carried_out, *subsystem.alternatives, *subsystem.harmless, *subsystem.refused, *subsystem.undecided.split()}
            assert {key.upper() for key in keys(subsystem.name)} - rows == set(), subsystem.name


@each(SUBSYSTEMS)
def test_the_manual_says_the_same(subsystem):
    (row,) = [line for line in MANUAL.read_text().splitlines() if line.startswith(f"| `{subsystem.prefix}` |")]
    # A cell ends with the keys that only Buckets has.
    cells = [cell.partition("our own")[0] for cell in row.split("|")[2:5]]
    listed = [set(re.findall(r"`([A-Z_]+)`", cell)) - set(subsystem.undecided.split()) for cell in cells]
    assert listed == [{*subsystem.carried_out, *subsystem.alternatives}, set(subsystem.harmless), set(subsystem.refused)]


@pytest.mark.parametrize("has_alternatives", [False, True])
def test_variables_are_carried_out_or_named_as_ignored(has_alternatives):
    def keys_of(subsystem):
        return subsystem.carried_out | (subsystem.alternatives if has_alternatives else {})

    used = {name: value for subsystem in SUBSYSTEMS for name, value in subsystem.variables(keys_of(subsystem)).items()}
    ignored = {name: value for subsystem in SUBSYSTEMS for name, value in subsystem.variables(subsystem.harmless).items()}
    ignored |= {f"MINIO_{name.upper()}_ENABLE": "on" for name in MISSING_TARGETS}
    with Server("data", **used, **ignored) as node:
        node.start()
        assert set(re.findall(r"(MINIO_\w+) is ignored", node.log())) == set(ignored)
        assert SECRET not in node.log()
        for subsystem in SUBSYSTEMS:
            check_values_in_force(node, subsystem, keys_of(subsystem))


def test_refused_variables_stop_the_first_start():
    cases = [(f"MINIO_{name.upper()}_{key}", value, {}) for name, (key, value) in MISSING_PROVIDERS.items()]
    for subsystem in SUBSYSTEMS:
        cases += [(subsystem.variable(key), value, subsystem.variables(subsystem.carried_out)) for key, value in subsystem.refused.items()]
    with Server("data") as node:
        for name, value, others in cases:
            node.variables = others | {name: value}
            why = node.refusal()
            assert f"{name}: " in why and SECRET not in why


def test_files_in_the_url_of_amqp_stop_the_first_start():
    keys = {"ENABLE": "on", "URL": f"amqps://{HOST}?certfile=own.crt", "EXCHANGE": "events"}
    with Server("data", **{f"MINIO_NOTIFY_AMQP_{key}": value for key, value in keys.items()}) as node:
        assert "MINIO_NOTIFY_AMQP_URL: " in node.refusal()


@each(TARGETS)
def test_mc_treats_the_keys_of_a_target_like_its_variables(node, subsystem):
    for key, value in subsystem.refused.items():
        assert f"{key.lower()}: " in set_with_mc(node, subsystem, subsystem.carried_out | {key: value}, works=False)
    set_with_mc(node, subsystem, subsystem.carried_out | subsystem.harmless)
    check_values_in_force(node, subsystem, subsystem.carried_out)


@pytest.mark.parametrize("name", [OPENID.name, LDAP.name, *MISSING_PROVIDERS, *MISSING_TARGETS])
def test_mc_cannot_set_the_other_subsystems(node, name):
    assert re.search("[Uu]se (MINIO_|notify_|access keys)|as policies", mc(node, f"admin config set it {name} enable=on", works=False))
