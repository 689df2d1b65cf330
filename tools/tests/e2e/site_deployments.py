"""Deployments that become sites."""

import contextlib
import json

from bucketsd import Bucketsd

WAIT_SECONDS_MAX = 50


class Site(Bucketsd):
    """One node with a root key and a master key of its own."""

    def __init__(self, name):
        super().__init__(name=name, k=1, m=1)
        self.name = name
        self.access_key, self.secret_key = f"root-of-{name}", f"secret-of-the-root-of-{name}"
        self.secret_file = self.directory / "secret"
        self.secret_file.write_text(self.secret_key + "\n")
        self.root = {"BUCKETS_ROOT_ACCESS_KEY": self.access_key, "BUCKETS_ROOT_SECRET_KEY": self.secret_key}

    def spawn(self):
        return super().spawn(environment=self.root | {"BUCKETS_MASTER_KEYS": self.name.encode().hex().ljust(64, "5")})

    def add(self, other, *flags, check=True):
        keys = ("--remote-access-key", other.access_key, "--remote-secret-file", other.secret_file)
        return self.control("site", "add", other.name, other.endpoint, *keys, "--own-name", self.name, *flags, check=check)

    def sites(self):
        return json.loads(self.control("site", "status", "--json").stdout)

    def others(self):
        return {site["address"]["name"]: site for site in self.sites()["others"]}

    def wait_until_sent(self):
        """Waits until the other sites have all that this one has."""
        done = self.control("site", "status", f"--wait={WAIT_SECONDS_MAX}")
        assert done.returncode == 0, f"{done.stdout}{done.stderr}{self.log_tail()}"

    def versions(self, bucket):
        """All versions and delete markers. A listing, unlike a GET, fetches nothing from other sites."""
        listed = self.client().list_object_versions(Bucket=bucket)
        fields = ("Key", "VersionId", "IsLatest", "LastModified", "ETag", "Size")
        return [tuple(map(entry.get, fields)) for kind in ("Versions", "DeleteMarkers") for entry in listed.get(kind, [])]

    def keys(self, bucket):
        return [entry["Key"] for entry in self.client().list_objects_v2(Bucket=bucket).get("Contents", [])]


@contextlib.contextmanager
def deployments(*names, settings=None):
    """Running deployments that are no sites yet."""
    with contextlib.ExitStack() as stack:
        sites = [stack.enter_context(Site(name)) for name in names]
        for site in sites:
            if settings:
                site.configure(settings)
            site.format().spawn()
        for site in sites:
            site.wait_ready()
        yield sites
        for site in sites:
            assert "panicked" not in site.log(), site.log_tail()
