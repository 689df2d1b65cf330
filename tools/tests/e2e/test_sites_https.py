"""Sites that reach each other over HTTPS."""

import os

import pytest

from bodies import MIB
from bucketsd import Bucketsd, free_port, run, wait_until
from certificates import Authority
from site_deployments import Site
from test_sites import BUCKET, create_bucket, put


class HttpsSite(Site):
    """Has a CA of its own, and trusts those that are in the file `trusted` when it starts."""

    def __init__(self, name):
        super().__init__(name)
        self.authority = Authority(self.directory, f"ca-of-{name}")
        self.trusted = self.directory / "trusted.pem"
        self.trusted.write_text(self.authority.pem.read_text())
        address = f"{self.host}:{free_port()}"
        self.url = f"https://{address}"
        certificate, key = self.authority.issue(name)
        self.arguments += ["--https-listen", address, "--https-certificate", certificate, "--https-key", key]

    def spawn(self):
        variables = {"BUCKETS_MASTER_KEYS": self.name.encode().hex().ljust(64, "5"), "SSL_CERT_FILE": str(self.trusted)}
        return Bucketsd.spawn(self, environment=self.root | variables)

    def trust(self, other):
        self.trusted.write_text(other.authority.pem.read_text())
        assert self.terminate() == 0
        self.start()

    def add_at(self, other, url):
        """The own URL is left to its default, the endpoint of the command."""
        keys = ("--remote-access-key", other.access_key, "--remote-secret-file", other.secret_file)
        here = ("--own-name", self.name, "--endpoint", self.url, "--ca", self.authority.pem)
        return run("bucketsctl", "site", "add", other.name, url, *keys, *here, environment=self.root)

    def body(self, key):
        return self.client().get_object(Bucket=BUCKET, Key=key)["Body"].read()


@pytest.mark.long
def test_sites_copy_only_to_certificates_that_they_trust():
    large = os.urandom(3 * MIB)
    with HttpsSite("east") as east, HttpsSite("west") as west:
        for site in (east, west):
            site.format().start()
        create_bucket(east)
        put(east, "before", large)

        refused = east.add_at(west, west.url)
        assert refused.returncode == 1 and "UnknownIssuer" in refused.stderr, refused
        east.trust(west)
        west.trust(east)
        refused = east.add_at(west, west.url.replace(west.host, "localhost"))
        assert refused.returncode == 1 and 'not valid for name "localhost"' in refused.stderr, refused
        assert east.others() == west.others() == {}

        added = east.add_at(west, west.url)
        assert added.returncode == 0, added
        east.wait_until_sent()
        assert west.keys(BUCKET) == ["before"] and west.body("before") == large
        assert west.others()["east"]["address"]["url"] == east.url
        put(west, "of-west", large)
        west.wait_until_sent()
        assert east.keys(BUCKET) == ["before", "of-west"] and east.body("of-west") == large

        # West comes back with a certificate from another CA. Changes wait until east trusts that one.
        west.kill()
        put(east, "meanwhile")
        west.authority = Authority(west.directory, "new-ca")
        west.authority.issue(west.name)
        west.start()
        wait_until(lambda: "UnknownIssuer" in east.control("site", "status").stdout, tell=east.log_tail)
        assert "meanwhile" not in west.keys(BUCKET)
        east.trust(west)
        east.wait_until_sent()
        assert west.versions(BUCKET) == east.versions(BUCKET)

        east.control("site", "remove", "west", "--yes", check=True)
        wait_until(lambda: east.others() == west.others() == {}, tell=west.log_tail)
        assert west.keys(BUCKET) == ["before", "meanwhile", "of-west"]
