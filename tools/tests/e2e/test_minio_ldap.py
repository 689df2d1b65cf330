"""`mc idp ldap` does the same with Buckets as with MinIO, both with a real OpenLDAP."""

import json
import re
import subprocess

import httpx
import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment, free_port
from errors import refused
from other_stores import run_minio
from programs import program
from server_command import Server
from test_ldap import group
from test_sign_in import directory_server

pytestmark = [pytest.mark.long, pytest.mark.seconds(900)]

ANNA, OTTO = "uid=anna,ou=people,dc=org", "uid=otto,ou=people,dc=org"
STAFF = "cn=Storage Staff,ou=groups,dc=org"
# Otto's groups only have similar names.
GROUPS = [
    group("Storage Staff", "uid=anna,ou=people"),
    group("Storage-Staff", "uid=otto,ou=people"),
    [r"dn: cn=uid\=anna\,ou\=people\,dc\=org,ou=groups,dc=org", "objectClass: groupOfNames", f"cn: {ANNA}", f"member: {OTTO}"],
]
COMMANDS = [
    ("policy entities",),
    ("policy attach", "readonly", "--group", "CN=storage staff, OU=Groups,dc=org"),
    ("policy attach", "writeonly", "--user", "anna"),
    ("policy attach", "writeonly", "--user", ANNA),
    ("policy attach", "missing", "--user", ANNA),
    ("policy attach", "readonly", "--user", "uid=nobody,ou=people,dc=org"),
    ("policy attach", "readonly", "--group", "cn=nothing,ou=groups,dc=org"),
    ("policy attach", "readonly", "--group", OTTO),
    ("policy entities",),
    ("policy entities", "--user", "anna", "--group", STAFF, "--policy", "readonly"),
    ("accesskey ls",),
    ("accesskey ls", "otto"),
    ("accesskey ls", "--svcacc-only"),
    ("policy detach", "writeonly", "--user", ANNA),
    ("policy detach", "writeonly", "--user", "otto"),
    ("policy entities", "--user", ANNA),
]


@pytest.fixture
def directory(tmp_path):
    """MinIO's variables for it."""
    port = free_port()
    settings = {"SERVER_ADDR": f"127.0.0.1:{port}", "SERVER_INSECURE": "on"}
    settings |= {"LOOKUP_BIND_DN": OTTO, "LOOKUP_BIND_PASSWORD": "password-of-otto"}
    settings |= {"USER_DN_SEARCH_BASE_DN": "ou=people,dc=org", "USER_DN_SEARCH_FILTER": "(uid=%s)"}
    settings |= {"GROUP_SEARCH_BASE_DN": "ou=groups,dc=org", "GROUP_SEARCH_FILTER": "(member=%d)"}
    with directory_server(tmp_path, port, "".join("\n".join(entry) + "\n\n" for entry in GROUPS)):
        yield {f"MINIO_IDENTITY_LDAP_{key}": value for key, value in settings.items()}


def mc(node, command, *arguments, url=None, keys=None):
    """What it prints, without times."""
    url = (url or node.endpoint).replace("//", f"//{':'.join(keys or (node.access_key, node.secret_key))}@")
    environment = clean_environment() | {"HOME": str(node.directory / "client"), "MC_HOST_store": url}
    words = [program("mc"), "--json", "idp", "ldap", *command.split(), "store", *arguments]
    done = subprocess.run(words, env=environment, capture_output=True, text=True, timeout=200)
    return json.loads(re.sub(r"\d{4}-\d\d-\d\dT[\d:.]+Z", "", done.stdout) or "{}")


def code(printed):
    return printed["error"]["cause"]["error"]["Code"] if "error" in printed else None


def sign_in(node, user, url=None):
    """The temporary keys with their token, or nothing."""
    form = {"Action": "AssumeRoleWithLDAPIdentity", "Version": "2011-06-15", "LDAPUsername": user, "LDAPPassword": f"password-of-{user}"}
    answer = httpx.post(url or node.endpoint, data=form, timeout=60).text
    return [value for name in ("AccessKeyId", "SecretAccessKey", "SessionToken") for value in re.findall(f"<{name}>(.*?)<", answer)]


def test_mc_prints_the_same_as_with_minio(directory, tmp_path):
    with run_minio(program("minio"), tmp_path, **directory) as minio, Server("data", **directory) as node:
        node.start()
        answers = [(words, mc(node, *words, url=minio.url, keys=(ACCESS_KEY, SECRET_KEY)), mc(node, *words)) for words in COMMANDS]
    differences = [f"{words}\n{theirs}\n{ours}" for words, theirs, ours in answers if (code(theirs) or theirs) != (code(ours) or ours)]
    assert not differences, "\n".join(differences)


def test_policies_reach_exactly_their_users(directory):
    with Server("data", **directory) as node:
        node.start().client().create_bucket(Bucket="shared")
        assert not code(mc(node, "policy attach", "readonly", "--group", STAFF))
        assert not code(mc(node, "policy attach", "writeonly", "--user", ANNA))
        assert not sign_in(node, "otto")
        keys = sign_in(node, "anna")
        anna = node.client(*keys[:2], session_token=keys[2])
        anna.put_object(Bucket="shared", Key="note", Body=b"note")
        assert code(mc(node, "policy attach", "consoleAdmin", "--user", ANNA, keys=keys)) == "AccessDenied"
        assert mc(node, "accesskey ls", keys=keys)["user"] == ANNA
        assert "not stored" in str(mc(node, "accesskey ls", "--temp-only"))

        assert not code(mc(node, "policy detach", "writeonly", "--user", ANNA))
        with refused(403, "AccessDenied"):
            anna.put_object(Bucket="shared", Key="note")
        assert anna.get_object(Bucket="shared", Key="note")["Body"].read() == b"note"
        assert not code(mc(node, "policy detach", "readonly", "--group", STAFF.upper()))
        assert not sign_in(node, "anna")


def test_a_directory_needs_no_groups(directory):
    with Server("data", **{name: value for name, value in directory.items() if "GROUP" not in name}) as node:
        assert not code(mc(node.start(), "policy attach", "readonly", "--user", "otto"))
        assert sign_in(node, "otto") and not sign_in(node, "anna")
        node.tool("mc", "alias", "set", "it", node.endpoint, node.access_key, node.secret_key)
        assert "group_search_filter=" in node.tool("mc", "admin", "config", "get", "it", "identity_ldap").split()
