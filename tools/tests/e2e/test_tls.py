"""TLS between nodes, and the peers that it keeps out."""

import shutil
import signal
import time

import pytest

from bodies import KIB, MIB, body
from bucketsd import run, wait_until
from certificates import Authority
from clients import Clients
from deployment import Deployment, wait_for_concern
from wire import Wire

BUCKET = "tls"
EXPIRY = "buckets_tls_certificate_expiry_timestamp_seconds"


class EncryptedDeployment(Deployment):
    """A deployment with https endpoints and certificates of one CA."""

    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.file.write_text(self.file.read_text().replace("http://", "https://"))
        self.authority = Authority(self.directory)
        for node in self.nodes:
            node.arguments = self.flags(f"node{node.number}")

    def flags(self, name, authority=None, ca=None):
        certificate, key = (authority or self.authority).issue(name)
        return ["--tls-ca", ca or self.authority.pem, "--tls-certificate", certificate, "--tls-key", key]


def stays_out(deployment, node, arguments, says, is_noticed, cluster=None):
    """Starts the node with these TLS flags. Asserts that it cannot connect to any other node, that it says why, and that others notice."""
    arguments = ["--cluster", cluster or deployment.file, "--node", node.name, *arguments]
    before = len(node.log())
    node.spawn([*arguments, "--cores", "1", "--listen", f"{node.host}:{node.port}"])
    wait_until(lambda: node.ask("/health")[0] == 200, tell=node.log_tail)
    time.sleep(2)
    wait_until(lambda: says in node.log()[before:], tell=node.log_tail)
    wait_until(is_noticed, tell=deployment.nodes[0].log_tail)
    assert node.ask("/ready")[0] == 503
    node.kill()


def said_after_sighup(node, what):
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: what in node.log(), 10, node.log_tail)
    node.check_alive()


@pytest.mark.skipif(not shutil.which("openssl"), reason="openssl makes the certificates")
@pytest.mark.seconds(120)
def test_nodes_with_certificates_of_the_ca_and_no_others_form_a_deployment():
    with EncryptedDeployment() as deployment:
        deployment.format().start()
        first, second, third = deployment.nodes
        first.client().create_bucket(Bucket=BUCKET)
        objects = {"small": body(100, "small"), "large": body(3 * MIB, "large"), "middle": body(70 * KIB, "middle")}
        for (key, data), node in zip(objects.items(), deployment.nodes):
            with Wire(node) as wire:
                assert wire.put(BUCKET, key, data).status == 200
        for node in deployment.nodes:
            with Wire(node) as wire:
                for key, data in objects.items():
                    assert wire.get(BUCKET, key).body == data, (node.name, key)

        # The host name of a gateway is not checked, but its certificate is.
        gateway = deployment.gateway()
        gateway.arguments = deployment.flags("gateway")
        try:
            gateway.start(60)
            with Wire(gateway) as wire:
                assert wire.get(BUCKET, "large").body == objects["large"]
        finally:
            gateway.end()

        # New files are loaded without a restart, invalid ones are ignored.
        _, _, _, certificate, _, key = first.arguments
        assert 29 * 86400 < first.metric(EXPIRY) - time.time() < 31 * 86400
        key.write_text("nothing of that kind")
        said_after_sighup(first, "the old files of [tls] stay in use: tls.key: ")
        deployment.authority.issue("node1", days=5)
        wait_until(lambda: " days; issue a new one" in first.log(), tell=first.log_tail)
        assert first.metric(EXPIRY) - time.time() < 6 * 86400
        assert f"on {first.name}, replace" in wait_for_concern(third, "a certificate for other nodes expires in")["detail"]
        assert "use the reloaded files of [tls]" in first.log(), first.log_tail()

        def has_counted(kind):
            return any((node.get("refused") or {}).get(kind) for node in first.info()["nodes"])

        # With the secret of the deployment and a certificate of another CA, which the node itself trusts.
        third.kill()
        other = Authority(deployment.directory, "other")
        both = deployment.directory / "both.pem"
        both.write_text(deployment.authority.pem.read_text() + other.pem.read_text())
        flags = deployment.flags("stranger", other, ca=both)
        stays_out(deployment, third, flags, "certificate", lambda: has_counted("certificate") and "UnknownIssuer" in first.log())
        # Without TLS.
        plain = deployment.directory / "plain.toml"
        plain.write_text(deployment.file.read_text().replace("https://", "http://"))
        plain.chmod(0o600)
        stays_out(deployment, third, [], "all nodes need the same cluster file", lambda: has_counted("tls_mismatch"), plain)

        # The node did not get in with the wrong files, and does with the right ones.
        third.start(60)
        with Wire(third) as wire:
            assert wire.get(BUCKET, "large").body == objects["large"]


@pytest.mark.skipif(not shutil.which("openssl"), reason="openssl makes the certificates")
def test_files_that_cannot_work_end_the_start():
    with EncryptedDeployment(nodes=3, disks=2) as deployment:
        deployment.format()
        node = deployment.nodes[0]
        _, ca, _, certificate, _, key = node.arguments

        def refused(arguments, what):
            done = run(
                "bucketsd", "--cluster", deployment.file, "--node", node.name, "--listen", "127.0.0.1:0", *arguments
            )
            assert done.returncode != 0 and what in done.stderr, done
            assert len([line for line in done.stderr.strip().splitlines() if "starting with" not in line]) == 1, done.stderr

        refused([], "are https; name `ca`, `certificate` and `key`")
        refused(["--tls-ca", ca], "tls.certificate: it is missing")
        nowhere = deployment.directory / "nowhere.pem"

        def named(ca=ca, certificate=certificate, key=key):
            return ["--tls-ca", ca, "--tls-certificate", certificate, "--tls-key", key]

        refused(named(key=nowhere), f"tls.key: {nowhere} cannot be read")
        refused(named(ca=key), f"tls.ca: {key} holds no certificate")
        refused(named(key=deployment.authority.key), "is not the key of the certificate")
        elsewhere = deployment.authority.issue("elsewhere", "DNS:elsewhere")
        refused(named(certificate=elsewhere[0], key=elsewhere[1]), "others connect to `127.0.0.1`")
        other = Authority(deployment.directory, "other").issue("stranger")
        refused(named(certificate=other[0], key=other[1]), "is not signed by the CA")


@pytest.mark.skipif(not shutil.which("openssl"), reason="openssl makes the certificates")
@pytest.mark.long
def test_nodes_of_different_sizes_go_on_while_each_is_paused():
    """The two larger nodes are reached through partners. The longest pause outlasts every connection that does not rest."""
    with EncryptedDeployment() as deployment:
        for node, cores in zip(deployment.format().nodes, (8, 5, 2), strict=True):
            deployment.cores = cores
            node.spawn()
        for node in deployment.nodes:
            node.wait_ready(60)
        clients = Clients(deployment)
        try:
            for node, seconds in zip(deployment.nodes, (10, 1.5, 4), strict=True):
                time.sleep(2)
                deployment.wait_whole()
                with clients.without(node):
                    node.process.send_signal(signal.SIGSTOP)
                    time.sleep(seconds)
                    node.process.send_signal(signal.SIGCONT)
                    deployment.wait_whole()
        finally:
            clients.stop()
        clients.check()
        deployment.nodes[0].control("verify", check=True)
        assert [node.terminate() for node in deployment.nodes] == [0] * 3
