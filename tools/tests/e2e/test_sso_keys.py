"""People of a real OpenLDAP and a real OpenID Connect provider have lasting access keys, also those that MinIO gave them."""

import contextlib
import json
import re
import subprocess
import zipfile
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import boto3
import httpx
import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from playwright.sync_api import expect, sync_playwright

import old_disks
from bucketsd import ACCESS_KEY, BINARIES, SECRET_KEY, TARGET, clean_environment, free_port, run, wait_until
from errors import refused
from other_stores import run_minio
from programs import launch_browser, program, running
from server_command import Server
from test_ldap import group
from test_minio_ldap import sign_in as sign_in_with_ldap
from test_minio_volume import node_on, stop_minio
from test_provider_groups import client as client_with
from test_sign_in import Provider, directory_server
from wire import Wire

ANNA, OTTO, STAFF = "uid=anna,ou=people,dc=org", "uid=otto,ou=people,dc=org", "cn=staff,ou=groups,dc=org"
EVE = ["dn: uid=eve,ou=people,dc=org", "objectClass: inetOrgPerson", "uid: eve", "cn: Eve", "sn: Example", "userPassword: password-of-eve"]
# Both have the user name max.
NAMESAKES = {"cn=Max,ou=people": "Max", r"cn=MÜLLER\, Max,ou=people": "MÜLLER, Max"}
SECRET = "secret-of-the-key"
READ = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::*"]}]}


@contextlib.contextmanager
def directory(folder, port, *entries):
    folder.mkdir()
    with directory_server(folder, port, "".join("\n".join(entry) + "\n\n" for entry in entries)):
        yield


def ldap_variables(port, user_filter="(uid=%s)"):
    settings = {"SERVER_ADDR": f"127.0.0.1:{port}", "SERVER_INSECURE": "on"}
    settings |= {"LOOKUP_BIND_DN": OTTO, "LOOKUP_BIND_PASSWORD": "password-of-otto"}
    settings |= {"USER_DN_SEARCH_BASE_DN": "ou=people,dc=org", "USER_DN_SEARCH_FILTER": user_filter}
    settings |= {"GROUP_SEARCH_BASE_DN": "ou=groups,dc=org", "GROUP_SEARCH_FILTER": "(member=%d)"}
    return {f"MINIO_IDENTITY_LDAP_{key}": value for key, value in settings.items()}


@pytest.fixture(scope="module")
def providers(tmp_path_factory):
    """With MinIO's variables for each."""
    ldap, openid = free_port(), free_port()
    provider = Provider(openid)
    settings = {"CONFIG_URL": f"{provider.issuer}/.well-known/openid-configuration", "CLIENT_ID": "buckets", "CLIENT_SECRET": "any"}
    variables = {f"MINIO_IDENTITY_OPENID_{key}": value for key, value in settings.items()}
    other_client = {f"{name}_other": value for name, value in variables.items()} | {"MINIO_IDENTITY_OPENID_CLIENT_ID_other": "other"}
    people = [[f"dn: {dn},dc=org", "objectClass: inetOrgPerson", "uid: max", f"cn: {cn}", "sn: Example"] for dn, cn in NAMESAKES.items()]
    with (
        directory(tmp_path_factory.mktemp("sso") / "ldap", ldap, *people, group("staff", "uid=anna,ou=people", *NAMESAKES)),
        running(["node", TARGET / "openid/provider.mjs", openid], openid),
    ):
        yield SimpleNamespace(
            ldap=ldap_variables(ldap), openid=variables, other_client=other_client, token=provider.token, issuer=provider.issuer
        )


class Store:
    """Buckets or MinIO, which `mc` knows as `s`."""

    def __init__(self, url, folder, root=(ACCESS_KEY, SECRET_KEY)):
        self.endpoint, self.folder, self.root = url, folder, root

    def mc(self, line, *more, keys=None, check=True):
        """What it prints as JSON."""
        host = self.endpoint.replace("//", f"//{':'.join(keys or self.root)}@")
        environment = clean_environment() | {"MC_CONFIG_DIR": str(self.folder / "mc"), "MC_HOST_s": host}
        words = [program("mc"), "--json", *line.split(), *more]
        done = subprocess.run(words, env=environment, cwd=self.folder, capture_output=True, text=True, timeout=200)
        assert done.returncode == 0 or not check, done
        return [json.loads(line) for line in done.stdout.splitlines()]

    def client(self, access_key, secret_key):
        return boto3.client("s3", "us-east-1", endpoint_url=self.endpoint, aws_access_key_id=access_key, aws_secret_access_key=secret_key)

    def fill(self):
        s3 = self.client(*self.root)
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="key")
        (self.folder / "read.json").write_text(json.dumps(READ))
        return self

    def session(self, token):
        form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "WebIdentityToken": token}
        answer = httpx.post(self.endpoint, data=form, timeout=60).raise_for_status().text
        return [re.findall(f"<{name}>(.*?)<", answer)[0] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]

    def may(self, access_key, secret_key=SECRET):
        """`write`, `read`, or the code of the error."""
        s3, allowed = self.client(access_key, secret_key), None
        try:
            s3.get_object(Bucket="bucket", Key="key")["Body"].read()
            allowed = "read"
            s3.put_object(Bucket="bucket", Key="written")
        except ClientError as error:
            return allowed or error.response["Error"]["Code"]
        return "write"


def store_of(node, folder):
    return Store(node.start().endpoint, folder, (node.access_key, node.secret_key))


def control(node, *arguments, keys=None, password=""):
    """bucketsctl as somebody who has no root keys. Returns what it prints as JSON."""
    variables = dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"), keys or (), strict=False))
    words = [BINARIES / "bucketsctl", *arguments, "--endpoint", node.endpoint, "--json"]
    done = subprocess.run(words, env=clean_environment() | variables, input=password, capture_output=True, text=True, timeout=60)
    return json.loads(done.stdout) if done.returncode == 0 else done.stderr


def pair(created):
    return created["accessKey"], created["secretKey"]


def test_people_and_their_administrator_use_bucketsctl(providers, tmp_path):
    with Server("data", **providers.ldap, **providers.openid, MINIO_PROMETHEUS_AUTH_TYPE="public") as node, Server("data") as restored:
        store = store_of(node, tmp_path).fill()
        store.mc("idp ldap policy attach s readwrite --group", STAFF)
        assert "password is wrong" in control(node, "key", "add", "--ldap-user", "anna", password="wrong\n")
        of_ldap = pair(control(node, "key", "add", "--ldap-user", "anna", password="password-of-anna\r\n"))
        session = store.session(providers.token("anna", policy="readwrite"))
        of_openid, spare = (pair(control(node, "key", "add", keys=session)) for _ in range(2))
        assert [store.may(*keys) for keys in (of_ldap, of_openid)] == ["write", "write"]
        assert "cannot create another one" in control(node, "key", "add", keys=of_ldap)
        assert [(key["accessKey"], key["user"]) for key in control(node, "key", "list", keys=of_ldap)] == [(of_ldap[0], ANNA)]
        control(node, "key", "remove", spare[0], keys=session)
        store.session(providers.token("anna", policy="readonly"))
        assert [store.may(*keys) for keys in (of_ldap, of_openid, spare)] == ["write", "read", "InvalidAccessKeyId"]
        assert "buckets_sso_access_keys 2" in httpx.get(f"{node.endpoint}/minio/v2/metrics/cluster").text

        assert "30 d after" in node.beside("key", "sso", "status")
        assert "90 d after" in node.beside("key", "sso", "lapse", "90d")
        (passphrase := tmp_path / "passphrase").write_text("a passphrase that is long enough\n")
        node.beside("export", "--passphrase-file", passphrase, "--output", tmp_path / "backup")
        copy = store_of(restored, tmp_path)
        restored.beside("restore", tmp_path / "backup", "--passphrase-file", passphrase)
        restored.client().put_object(Bucket="bucket", Key="key")
        assert [copy.may(*keys) for keys in (of_ldap, of_openid)] == ["InvalidAccessKeyId"] * 2
        assert "identity provider is not configured: 2" in restored.beside("info", check=False)
        restored.terminate()
        restored.variables = providers.ldap | providers.openid
        restored.start()
        assert [copy.may(*keys) for keys in (of_ldap, of_openid)] == ["write", "read"]
        assert json.loads(restored.beside("key", "sso", "status", "--json"))["lapseSeconds"] == 90 * 86400

        people = json.loads(node.beside("key", "sso", "status", "--json"))["people"]
        assert [person["knownAs"] for person in people] == ["anna", "anna"] and people[1]["name"] == ANNA
        assert of_openid[0] in node.beside("key", "sso", "revoke", people[0]["name"])
        assert [store.may(*keys) for keys in (of_ldap, of_openid)] == ["write", "InvalidAccessKeyId"]
        assert "password-of" not in node.log() and of_ldap[1] not in node.log()


@pytest.fixture(scope="module")
def site(providers, tmp_path_factory):
    """A node with the directory, and with two clients of the provider."""
    with Server("data", **providers.ldap, **providers.openid, **providers.other_client) as node:
        yield node, store_of(node, tmp_path_factory.mktemp("site")).fill()


def test_a_key_changes_no_more_through_iam_than_the_sign_in(providers, site):
    node, store = site
    session = store.session(providers.token("ida", policy="consoleAdmin"))
    for keys in (session, pair(control(node, "key", "add", keys=session))):
        credentials = dict(zip(("aws_access_key_id", "aws_secret_access_key", "aws_session_token"), keys, strict=False))
        iam = boto3.client("iam", "us-east-1", endpoint_url=node.endpoint, **credentials)
        assert iam.list_roles()["Roles"] == []
        with pytest.raises(ClientError, match="cannot change identities"):
            iam.create_user(UserName="new")


def test_a_revocation_stops_the_sessions_of_every_client(providers, site):
    node, store = site
    one, other = (store.session(providers.token("ben", client, policy="readwrite")) for client in ("buckets", "other"))
    node.beside("key", "sso", "revoke", control(node, "key", "add", keys=one)["user"])
    with refused(403, "InvalidAccessKeyId"):
        client_with(node.endpoint, *other).list_buckets()
    assert store.may(*pair(control(node, "key", "add", keys=store.session(providers.token("ben", "other", policy="readwrite"))))) == "write"
    with refused(403, "InvalidAccessKeyId"):
        client_with(node.endpoint, *other).list_buckets()


def test_a_revocation_keeps_out_the_keys_that_minio_has_for_every_client(providers, site):
    node, store = site

    def post(request):
        with Wire(node) as wire:
            return wire.request("POST", "/buckets/admin/v1/keys/sso", body=json.dumps(request).encode())

    def copy(subject, client, number):
        claims = {"iss": providers.issuer, "sub": subject, "aud": client, "policy": "readwrite"}
        entry = {"parent": f"openid:{subject}:{providers.issuer}", "secretKey": SECRET, "claims": claims}
        return {"copyFromMinio": {"accessKey": f"{subject}-{number}", "entry": entry}}

    with ThreadPoolExecutor(8) as threads:
        for number, clients in enumerate([[], ["buckets"] * 7, ["other"] * 7, ["other", "buckets"] * 4]):
            subject = f"ida{number}"
            assert (answer := post(copy(subject, "buckets", "first"))).status == 200, answer
            assert store.may(f"{subject}-first") == "write"
            copies = [copy(subject, client, at) for at, client in enumerate(clients)]
            revoke = {"revoke": {"person": providers.issuer.removeprefix("http://") + f"/{subject}"}}
            answers = list(threads.map(post, [*copies[:1], revoke, *copies[1:]]))
            assert all(answer.status == 200 or b"were revoked here" in answer.body for answer in answers), answers
            for client in ("buckets", "other"):
                assert b"were revoked here" in post(copy(subject, client, client)).body
            assert {store.may(f"{subject}-{key}") for key in ["first", "buckets", "other", *range(len(copies))]} == {"InvalidAccessKeyId"}


def test_no_key_slips_past_a_revocation(providers, site):
    node, store = site

    def send(keys, path, request):
        sent = AWSRequest("POST", f"{node.endpoint}/buckets/admin/v1/{path}", data=json.dumps(request))
        S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(sent)
        return http.post(sent.url, content=sent.data, headers=dict(sent.headers))

    with httpx.Client(timeout=60) as http, ThreadPoolExecutor(12) as threads:
        for _ in range(5):
            session = store.session(providers.token("rita", policy="readwrite"))
            add = (session, "identities", {"addKey": {}})
            revoke = (store.root, "keys/sso", {"revoke": {"person": send(*add).json()["user"]}})
            answers = list(threads.map(lambda request: send(*request), [add] * 3 + [revoke] + [add] * 20))
            assert answers[3].status_code == 200
            assert control(node, "key", "list", keys=store.session(providers.token("rita", policy="readwrite"))) == []


def test_a_revocation_by_name_spares_a_namesake(site):
    node, store = site
    store.mc("idp ldap policy attach s readwrite --group", STAFF)
    dns = [f"{dn},dc=org" for dn in NAMESAKES]
    keys = [pair(store.mc("idp ldap accesskey create s", dn)[0]) for dn in dns]
    refusal = run("bucketsctl", "key", "sso", "revoke", "max", environment=node.environment()).stderr
    assert [store.may(*one) for one in keys] == ["write", "write"]
    assert "several people" in refusal and dns[0] in refusal
    node.beside("key", "sso", "revoke", r"CN=m\C3\BCller\2C max, OU=People, DC=org")
    assert [store.may(*one) for one in keys] == ["write", "InvalidAccessKeyId"]
    assert keys[0][0] in node.beside("key", "sso", "revoke", "max")


def test_mc_lists_the_keys_of_all_clients_of_a_person(providers, site):
    node, store = site
    sessions = [store.session(providers.token("lea", client, policy="readwrite")) for client in ("buckets", "other")]
    created = [control(node, "key", "add", keys=session) for session in sessions]
    (listed,) = store.mc("admin accesskey list s", created[0]["user"])
    assert {key["accessKey"] for key in listed["svcaccs"]} == {key["accessKey"] for key in created}


def test_the_console_creates_and_revokes_them(providers, tmp_path):
    expect.set_options(timeout=30_000)
    with Server("data", **providers.ldap) as node, sync_playwright() as playwright:
        store = store_of(node, tmp_path).fill()
        store.mc("idp ldap policy attach s readonly --group", STAFF)
        page = launch_browser(playwright).new_page(reduced_motion="reduce")
        page.goto(f"{node.endpoint}/buckets/console/#/access/own")
        page.get_by_text("Directory").click()
        page.get_by_label("User name").fill("anna")
        page.get_by_role("textbox", name="Password").fill("password-of-anna")
        page.get_by_role("button", name="Sign in", exact=True).click()
        keys = []
        for _ in range(2):
            page.get_by_role("button", name="Create access key").click()
            page.get_by_role("button", name="Create", exact=True).click()
            dialog = page.get_by_role("dialog", name="The new access key")
            expect(dialog).to_contain_text("AKIA")
            keys.append(re.findall(r"[A-Z0-9]{20,}", dialog.inner_text()))
            page.get_by_role("button", name="Done").click()
        page.get_by_role("button", name=f"Remove {keys[0][0]}").click()
        page.get_by_role("button", name="Remove", exact=True).click()
        expect(page.get_by_role("cell", name=keys[0][0], exact=True)).to_have_count(0)
        assert [store.may(*one) for one in keys] == ["InvalidAccessKeyId", "read"]

        page = page.context.browser.new_page(reduced_motion="reduce")
        page.goto(f"{node.endpoint}/buckets/console/#/access/keys")
        page.get_by_role("textbox", name="Access key").fill(node.access_key)
        page.get_by_role("textbox", name="Secret key").fill(node.secret_key)
        page.get_by_role("button", name="Sign in", exact=True).click()
        page.get_by_role("button", name="Revoke all keys of anna").click()
        page.get_by_role("button", name="Revoke", exact=True).click()
        expect(page.get_by_text("People with single sign-on")).to_have_count(0)
        assert store.may(*keys[1]) == "InvalidAccessKeyId"


def test_an_upgraded_deployment_has_to_allow_them(tmp_path):
    old_disks.unpack(old_disks.ARCHIVES / "level9.tar.xz", tmp_path)
    with old_disks.node(tmp_path, free_port()) as node:
        node.start()
        allowed = []
        for command in (["upgrade", "finish", "--yes"], ["key", "sso", "allow"], ["upgrade", "finish", "--yes"]):
            node.control(*command, check=True)
            allowed.append(json.loads(node.control("key", "sso", "status", "--json").stdout)["isAllowed"])
        assert allowed == [False, True, True]


def add_ldap_keys(store):
    """Returns what `mc` has printed, and what the keys may do."""
    store.fill().mc("idp ldap policy attach s readwrite --group", STAFF)
    anna = sign_in_with_ldap(store, "anna")
    secret = f"--secret-key {SECRET}"
    lines = [
        (anna, f"idp ldap accesskey create s --access-key own-key {secret} --name own"),
        (anna, f"admin user svcacct add s {ANNA} --access-key narrow-key {secret} --policy read.json"),
        (None, f"idp ldap accesskey create s anna --access-key given-key {secret}"),
        (None, f"admin user svcacct add s anna --access-key off-key {secret}"),
        (None, f"idp ldap accesskey create s anna --access-key gone-key {secret}"),
        (None, "idp ldap accesskey create s otto"),
        (anna, "idp ldap accesskey create s otto"),
        (None, "idp ldap accesskey disable s off-key"),
        (anna, "idp ldap accesskey rm s gone-key"),
        (anna, "idp ldap accesskey ls s --svcacc-only"),
        (None, "idp ldap accesskey ls s anna --svcacc-only"),
        (None, f"admin user svcacct ls s {ANNA}"),
        (anna, "admin user svcacct info s narrow-key"),
    ]
    printed = [(line, comparable(store.mc(line, keys=keys, check=False))) for keys, line in lines]
    return printed, {name: store.may(name) for name in ("own-key", "narrow-key", "given-key", "off-key", "gone-key")}


def comparable(printed):
    """Without the order of lists, the texts of errors, and the fields that MinIO leaves empty in lists."""
    if isinstance(printed, list):
        return sorted(map(comparable, printed), key=json.dumps)
    if isinstance(printed, dict) and "error" in printed:
        return printed["error"]["cause"]["error"]["Code"]
    if not isinstance(printed, dict):
        return printed
    shown = {name: comparable(value) for name, value in printed.items() if name != "expiration"}
    return shown | {"svcaccs": sorted(key["accessKey"] for key in printed.get("svcaccs", []))}


def add_openid_keys(store, providers):
    """MinIO has a `readonly` that may not list, and gives keys the policies of the last sign-in."""
    store.fill()
    for subject, policies in (("anna", ["readonly", "readwrite"]), ("otto", ["readwrite", "readonly"])):
        keys = store.session(providers.token(subject, policy=policies[0]))
        store.mc(f"admin user svcacct add s {keys[0]} --access-key key-of-{subject} --secret-key {SECRET}", keys=keys)
        store.session(providers.token(subject, policy=policies[1]))
    return [], {name: store.may(name) for name in ("key-of-anna", "key-of-otto")}


@pytest.mark.long
@pytest.mark.seconds(600)
@pytest.mark.parametrize("kind", ["ldap", "openid"])
def test_they_work_as_at_minio_and_come_along(providers, tmp_path, kind):
    variables = getattr(providers, kind)
    add_keys = add_ldap_keys if kind == "ldap" else lambda store: add_openid_keys(store, providers)
    (keys := tmp_path / "keys.toml").touch(0o600)
    keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')

    def check(store):
        assert {name: store.may(name) for name in rights} == rights

    with run_minio(program("minio"), tmp_path, "d1", **variables) as (url, pid):
        minio = Store(url, tmp_path)
        printed, rights = add_keys(minio)
        assert {"read", "write"} <= set(rights.values())
        minio.mc("admin cluster iam export s")
        with Server("data", **variables) as node:
            ours, our_rights = add_keys(store_of(node, tmp_path))
            differences = [f"{one}\n{other}" for one, other in zip(printed, ours, strict=True) if one != other]
            assert not differences, "\n".join(differences)
            assert our_rights == rights
        with Server("data", **variables) as node:
            store = store_of(node, tmp_path)
            first, second = (node.beside("migrate", url, "--source-credentials", keys, "--users") for _ in range(2))
            assert "access key" in first and "changed" not in second
            assert "done;" in node.beside("migrate", url, "--source-credentials", keys, "--users", "--finish")
            check(store)
        with Server("data") as node:
            done = run("bucketsctl", "migrate", url, "--source-credentials", keys, "--users", environment=node.start().environment())
            assert done.returncode == 0 and re.search("is left out: .* configured here", done.stderr), done
            assert "done;" in node.beside("migrate", url, "--source-credentials", keys, "--users", "--finish")
        stop_minio(pid)

    with Server("data", **variables) as node:
        store = store_of(node, tmp_path).fill()
        store.mc("admin cluster iam import s s-iam-info.zip")
        check(store)
        for person in json.loads(node.beside("key", "sso", "status", "--json"))["people"]:
            node.beside("key", "sso", "revoke", person["name"])
        store.mc("admin cluster iam import s s-iam-info.zip")
        assert {store.may(name) for name in rights} == {"InvalidAccessKeyId"}

    with node_on(tmp_path, **variables) as node:
        check(store := store_of(node, tmp_path))
        assert re.findall("not imported from MinIO: (.*)", node.log()) == ["temporary credentials"]
        # The copies belong to whoever signs in here.
        session = sign_in_with_ldap(store, "anna") if kind == "ldap" else store.session(providers.token("anna", policy="readonly"))
        assert next(iter(rights)) in [key["accessKey"] for key in control(node, "key", "list", keys=session)]
        store.mc("admin cluster iam export s --output ours.zip")
        assert b"the access keys of" in zipfile.ZipFile(tmp_path / "ours.zip").read("iam-assets/left-out.txt")


@pytest.mark.long
@pytest.mark.seconds(600)
def test_they_follow_the_directory_but_not_its_outage(tmp_path):
    port = free_port()
    staff = group("staff", "uid=anna,ou=people", "uid=eve,ou=people", "uid=max,ou=people")
    max_ = [line.replace("eve", "max") for line in EVE]
    with Server("data", **ldap_variables(port, "(&(uid=%s)(!(title=left)))")) as node:
        with directory(tmp_path / "before", port, EVE, max_, staff):
            store = store_of(node, tmp_path).fill()
            store.mc("idp ldap policy attach s readwrite --group", STAFF)
            store.mc("idp ldap policy attach s readonly --user", ANNA)
            for name in ("anna", "eve", "max"):
                store.mc(f"idp ldap accesskey create s {name} --access-key key-of-{name} --secret-key {SECRET}")

        def rights():
            return [store.may(f"key-of-{name}") for name in ("anna", "eve", "max")]

        wait_until(lambda: "cannot check the LDAP users" in node.beside("info", check=False), 300, node.log_tail)
        assert rights() == ["write"] * 3
        with directory(tmp_path / "after", port, [*max_, "title: left"], group("staff", "uid=eve,ou=people", "uid=max,ou=people")):
            wait_until(lambda: rights() == ["read", "InvalidAccessKeyId", "InvalidAccessKeyId"], 120, lambda: (rights(), node.log_tail()))
