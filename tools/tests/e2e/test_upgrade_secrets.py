"""The stored secrets of a deployment that 0.5.0 has written move to the master key when the upgrade is finished."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

import credential_kinds as kinds
from bucketsd import BINARIES, Bucketsd, run, wait_until
from errors import refused
from operator_shell import Shell
from programs import program
from server_command import Server
from test_sealed_secrets import NO_KEY, OWN_KEY, add_site, add_user, control, fill, listed, reads
from test_secret_replacement import cluster, files, restart
from test_upgrade import RELEASE_LEVEL, release  # noqa: F401
from test_vault import vault  # noqa: F401

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.seconds(3600)]

MASTER_KEYS = "5a" * 32
# With this many keys, the re-encryption takes several changes, so that a kill can land between them.
KEYS = 1200


def start(nodes, binaries, variables=OWN_KEY):
    for node in nodes:
        node.binaries, node.variables = binaries, variables
    restart(nodes)


def add_many_users(node):
    root = kinds.Keys(node.access_key, node.secret_key)
    users = [(f"user{number}", f"secret-of-user{number}") for number in range(KEYS)]
    for name, secret in users:
        request = {"addUser": {"name": name, "secretKey": secret, "policies": ["readwrite"]}}
        kinds.send(node, "POST", "/buckets/admin/v1/identities", root, json.dumps(request).encode())
    return users


def test_everybody_signs_in_after_the_way_back_and_a_kill_during_the_switch(release, tmp_path):  # noqa: F811
    with cluster(3) as nodes, Server("data") as site:
        first = nodes[0]
        start([*nodes, site], release)
        alice, of_root = fill(first)
        first.client().put_object(Bucket="kept", Key="hidden", Body=b"hidden", ServerSideEncryption="AES256")
        as_alice = dict(zip(("BUCKETS_ROOT_ACCESS_KEY", "BUCKETS_ROOT_SECRET_KEY"), alice, strict=True))
        created = run(release / "bucketsctl", "link", "create", "kept/note", "--json", "--endpoint", first.endpoint, environment=as_alice)
        users, links = [alice, *add_many_users(first)], [of_root, json.loads(created.stdout)["path"]]
        add_site(first, site, tmp_path)

        def signs_in(node, keys):
            try:
                return kinds.send(node, "GET", "/kept/hidden", kinds.Keys(*keys), refusals=(403, 404, 503)) == b"hidden"
            except kinds.Refused:
                return False

        def check(writer):
            """Adds a user and a link at `writer`, and tries them and a sample of the older ones everywhere."""
            users.append(add_user(writer, f"later{len(users)}"))
            links.append(control(writer, "link", "create", "kept/note")["path"])
            for node in (*nodes, site):
                for keys in (*users[::100], *users[KEYS:]):
                    wait_until(lambda: signs_in(node, keys), 180, node.log_tail)  # noqa: B023
                for link in links:
                    wait_until(lambda: node.ask(link) == (200, "shared"), 180, node.log_tail)  # noqa: B023

        check(first)
        for binaries in (BINARIES, release, BINARIES):
            start(nodes[:1], binaries)
            check(first)
            start(nodes[1:], binaries)
            check(nodes[2])
        shell = Shell(first)
        assert "revealing the secret keys of users" in shell.wait_for("an upgrade can be finished")
        assert "only root can sign in without that key" in first.control("upgrade", "finish", "--dry-run", check=True).stdout
        assert first.info()["level"] == RELEASE_LEVEL

        # The sessions end in the first step of the re-encryption.
        session = kinds.start_session(first, kinds.Keys(*alice), Action="GetSessionToken")
        with ThreadPoolExecutor() as pool:
            command = pool.submit(first.control, "upgrade", "finish", "--yes")
            while signs_in(first, session) and not command.done():
                pass
            restart(nodes)
        assert command.result().returncode != 0, command.result()
        advice = shell.concerns("the re-encryption of the stored secrets is not finished")
        assert "bucketsctl secret renew" in advice
        check(nodes[1])
        finished = control(nodes[1], "upgrade", "finish", "--yes")
        assert finished == {"level": RELEASE_LEVEL + 1, "raised": False, "replacedSecret": False, "protectedSecrets": True}
        assert not shell.concerns("secret") and "nothing to finish" in first.control("upgrade", "finish", check=True).stdout
        older = listed(first, "exposed")
        assert {kind for kind, _ in older} == {"access key", "link", "key of a site"} and ("access key", users[-1][0]) not in older

        # The other site still runs 0.5.0.
        check(first)
        check(site)
        start([site], BINARIES)
        site.control("upgrade", "finish", "--yes", check=True)
        restart(nodes)
        check(site)
        assert all(signs_in(first, keys) for keys in users)

        # A time without the master key leaves no trace at either site.
        start([*nodes, site], BINARIES, NO_KEY)
        for node in (first, site):
            assert reads(node) and node.ask(of_root)[0] == 503
        start([*nodes, site], BINARIES)
        check(first)


def test_the_switch_needs_the_master_key_on_every_node_and_gateway(release):  # noqa: F811
    with cluster(3) as nodes, Bucketsd() as gateway:
        first = nodes[0]
        start(nodes, release, NO_KEY)
        alice, link = fill(first)
        saved = shutil.copy(files(nodes)[0], gateway.directory)

        def spawn_gateway(binaries, **variables):
            assert gateway.process is None or gateway.terminate() == 0
            gateway.binaries = binaries
            root = {"BUCKETS_ROOT_ACCESS_KEY": first.access_key, "BUCKETS_ROOT_SECRET_KEY": first.secret_key}
            listen = f"{gateway.host}:{gateway.port}"
            return gateway.spawn(["--cores", "1", "--gateway", "--cluster", saved, "--listen", listen], root | variables)

        def refusal():
            done = first.control("upgrade", "finish", "--yes")
            assert done.returncode == 1 and first.info()["level"] == RELEASE_LEVEL, done
            return done.stderr

        start(nodes[1:], BINARIES, NO_KEY)
        start(nodes[:1], BINARIES)
        assert "does not have the master key of this node" in refusal()
        assert all(reads(node, *alice) for node in nodes)

        start(nodes[1:], BINARIES)
        for binaries, variables in ((BINARIES, {}), (release, {"BUCKETS_MASTER_KEYS": MASTER_KEYS})):
            spawn_gateway(binaries, **variables).wait_ready()
            assert "a gateway at 127.0.0.1 has not proved" in refusal() and reads(gateway, *alice)

        spawn_gateway(BINARIES, BUCKETS_MASTER_KEYS=MASTER_KEYS).wait_ready()
        gateway.access_key, gateway.secret_key = first.access_key, first.secret_key
        assert control(gateway, "upgrade", "finish", "--yes")["protectedSecrets"]
        assert all(reads(node, *alice) and node.ask(link)[0] == 200 for node in (*nodes, gateway))
        assert reads(first, *add_user(gateway, "bob"))

        assert spawn_gateway(BINARIES).process.wait(60) == 1
        assert "this gateway lacks the master key" in gateway.log().splitlines()[-1]


def test_a_node_whose_vault_is_down_serves_root_and_recovers(release, vault):  # noqa: F811
    vault.post("sys/mounts/secret", type="kv")
    vault.post("secret/buckets", keys=MASTER_KEYS)
    variables = {**NO_KEY, "VAULT_ADDR": vault.url, "VAULT_TOKEN": vault.root, "VAULT_MAX_RETRIES": "0"}
    with Server("data").configure(f'master_keys_command = "{program("vault")} kv get -field=keys secret/buckets"') as node:
        start([node], release, variables)
        alice, link = fill(node)
        public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::kept/note"}
        node.client().put_bucket_policy(Bucket="kept", Policy=json.dumps({"Version": "2012-10-17", "Statement": [public]}))

        vault.post("sys/seal")
        start([node], BINARIES, variables)
        assert reads(node, *alice)
        assert "still waits for its key service" in node.control("upgrade", "finish", "--yes").stderr
        vault.unseal()
        wait_until(lambda: node.control("upgrade", "finish", "--yes").returncode == 0, 120, node.log_tail)

        vault.post("sys/seal")
        start([node], BINARIES, variables)
        assert reads(node) and node.ask("/kept/note") == (200, "shared") and node.ask(link)[0] == 503
        with refused(503) as seen:
            reads(node, *alice)
        assert "key service" in seen.answer["Error"]["Message"]
        assert Shell(node).concerns("waits for the master key") and node.control("info").returncode == 3
        vault.unseal()
        wait_until(lambda: node.ask(link)[0] == 200, 120, node.log_tail)
        assert reads(node, *alice) and node.control("info").returncode == 0
