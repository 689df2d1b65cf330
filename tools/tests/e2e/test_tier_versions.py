"""A tier in a bucket with versioning frees its space, or `info` says why it does not."""

import json
import urllib.parse
import uuid

import pytest

import clouds
from bodies import MIB, assert_same, body
from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd, free_port, wait_until
from other_stores import run_minio
from programs import program
from relay import Relay, error
from test_migrate_disks import mc

pytestmark = pytest.mark.long

DATA = body(9 * MIB, "two pieces")


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with run_minio(program("minio"), tmp_path_factory.mktemp("minio")) as store:
        yield store.url


@pytest.fixture
def node():
    with Bucketsd(name="tier-versions", k=1, m=1, arguments=["--lifecycle-day", "1s"]) as node:
        node.metrics_address = f"127.0.0.1:{free_port()}"
        node.configure(f'metrics_listen = "{node.metrics_address}"\n')
        node.format().start().client().create_bucket(Bucket="ours")
        yield node


class There:
    """A bucket of MinIO."""

    def __init__(self, node, url, name):
        self.node, self.url, self.name = node, url, name
        self.s3 = node.client(ACCESS_KEY, SECRET_KEY, endpoint=url)
        self.s3.create_bucket(Bucket=name)

    def keys(self, user=ACCESS_KEY):
        return ["--remote-access-key", user, "--remote-secret-file", clouds.secret_file(self.node.directory / "secret", SECRET_KEY)]

    def flags(self, url=None, user=ACCESS_KEY):
        return ["--remote-endpoint", url or self.url, "--bucket", self.name, "--prefix", "a b+ü", *self.keys(user)]

    def versioning(self, status):
        self.s3.put_bucket_versioning(Bucket=self.name, VersioningConfiguration={"Status": status})

    def versions(self, kinds=("Versions", "DeleteMarkers")):
        listed = self.s3.list_object_versions(Bucket=self.name)
        return [version["Key"] for kind in kinds for version in listed.get(kind, [])]


@pytest.fixture
def there(node, minio, bucket_name):
    return There(node, minio, bucket_name)


def add_tier(node, *flags):
    return node.control("tier", "add", "COLD", *flags, check=True).stderr


def tier(node):
    return json.loads(node.control("tier", "list", "--json").stdout)[0]


def store(node):
    node.client().put_object(Bucket="ours", Key="key", Body=DATA, StorageClass="COLD")
    wait_until(lambda: metric(node, "buckets_bytes_moved_to_tiers_total") >= len(DATA), 120, node.log_tail)


def delete(node):
    assert_same(node.client().get_object(Bucket="ours", Key="key")["Body"].read(), DATA)
    node.client().delete_object(Bucket="ours", Key="key")
    wait_until(lambda: (tier(node)["usage"] or {}).get("bodies") == 0, 180, node.log_tail)


def warning(node):
    return "".join(one["detail"] for one in node.info()["attention"] if one["title"] == "the tier COLD keeps deleted data")


def metric(node, name):
    lines = clouds.send("GET", f"http://{node.metrics_address}/metrics").decode().splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(name))


def restart(node):
    node.kill()
    node.start()


@pytest.mark.parametrize(("before", "after", "repeats"), [("Enabled", "Enabled", 60), (None, "Enabled", 1), ("Enabled", "Suspended", 1)])
def test_all_versions_of_a_deleted_body_go_and_no_others(node, there, before, after, repeats):
    if before:
        there.versioning(before)
    assert add_tier(node, *there.flags()) == "" and there.versions() == []
    store(node)
    there.versioning(after)
    last = there.versions()[-1]
    piece = there.s3.get_object(Bucket=there.name, Key=last)["Body"].read()
    for _ in range(repeats):
        there.s3.put_object(Bucket=there.name, Key=last, Body=b"an earlier attempt")
        there.s3.delete_object(Bucket=there.name, Key=last)
    there.s3.put_object(Bucket=there.name, Key=last, Body=piece)
    there.s3.put_object(Bucket=there.name, Key=f"{last}0", Body=b"a longer key")
    restart(node)
    delete(node)
    assert there.versions() == [f"{last}0"]
    assert metric(node, "buckets_remote_keeps_deleted_data") == 0 and not warning(node)


def test_a_gateway_destroys_no_version(node, there):
    there.versioning("Enabled")
    node.control("gateway", "add", "through", *there.flags(), check=True)
    node.client().put_object(Bucket="through", Key="key", Body=b"kept")
    node.client().delete_object(Bucket="through", Key="key")
    assert there.versions(["Versions"]) == there.versions(["DeleteMarkers"]) == ["a b+ü/key"]


def test_keys_that_may_not_delete_versions_work_with_a_warning(node, there, tmp_path):
    everywhere = {"Resource": ["arn:aws:s3:::*"]}
    statements = [{"Effect": "Allow", "Action": ["s3:*"]}, {"Effect": "Deny", "Action": ["s3:DeleteObjectVersion"]}]
    (tmp_path / "policy").write_text(json.dumps({"Version": "2012-10-17", "Statement": [one | everywhere for one in statements]}))
    lines = [f"user add m limited {SECRET_KEY}", "policy create m limited policy", "policy attach m limited --user limited"]
    mc(there.url, tmp_path, *(f"admin {line}" for line in lines))
    assert add_tier(node, *there.flags(user="limited")) == ""
    store(node)
    there.versioning("Enabled")
    delete(node)
    assert "s3:DeleteObjectVersion" in warning(node) and metric(node, "buckets_remote_keeps_deleted_data") == 1
    assert "keeps deleted data" in node.control("tier", "list").stdout

    # What is hidden is found again, as after an upgrade. It is not deleted: it might be a piece that somebody has deleted by mistake.
    node.control("tier", "keys", "COLD", *there.keys(), check=True)
    left = there.s3.list_object_versions(Bucket=there.name)["Versions"]
    restart(node)
    wait_until(lambda: f"at least {sum(version['Size'] for version in left)} bytes" in warning(node), tell=lambda: warning(node))
    assert len(there.versions(["Versions"])) == 2
    node.control("tier", "remove", "COLD", check=True)


class RefusedListings(Relay):
    """MinIO lets everybody list versions who may list objects."""

    refusals = ()

    def respond(self, body):
        return self.refusals[0] if self.refusals and "versions" in self.query() else super().respond(body)


def test_keys_that_may_not_list_versions_work_with_a_warning(node, there):
    there.versioning("Enabled")
    with RefusedListings.before(there.url, refusals=[error(403, "AccessDenied")]) as url:
        assert "s3:ListBucketVersions" in add_tier(node, *there.flags(url))
        store(node)
        restart(node)
        wait_until(lambda: "s3:ListBucketVersions" in warning(node))
        delete(node)


@pytest.mark.parametrize("refusal", [(403, "AccessDenied"), (501, "NotImplemented")])
def test_a_bucket_without_versions_needs_no_listing_of_them(node, there, refusal):
    with RefusedListings.before(there.url, refusals=[error(*refusal)]) as url:
        assert add_tier(node, *there.flags(url)) == ""
        assert there.versions() == [] and not warning(node)


class OnlyFolders(Relay):
    def respond(self, body):
        is_refused = "versions" in self.query() and not self.query()["prefix"].endswith("/")
        return error(500, "InternalError") if is_refused else super().respond(body)


def test_a_store_that_lists_only_the_versions_of_folders_frees_them(node, there):
    there.versioning("Enabled")
    with OnlyFolders.before(there.url) as url:
        assert add_tier(node, *there.flags(url)) == "" and there.versions() == []


def test_a_deletion_whose_listing_fails_is_repeated(node, there):
    there.versioning("Enabled")
    refusals = []
    with RefusedListings.before(there.url, refusals=refusals) as url:
        add_tier(node, *there.flags(url))
        store(node)
        refusals.append(error(503, "SlowDown"))
        node.client().delete_object(Bucket="ours", Key="key")
        wait_until(lambda: metric(node, "buckets_remote_requests_failed_total") > 0, 180)
        refusals.clear()
        wait_until(lambda: not there.versions(), 180, there.versions)


def test_generations_of_google_are_deleted(node, tmp_path):
    with clouds.run_gcs(tmp_path, has_versions=True) as cloud:
        add_tier(node, *cloud.location, *cloud.keys, "--bucket", clouds.BUCKET)
        store(node)
        last = max(cloud.listed(""))
        cloud.write(last, cloud.read(last))
        assert len(cloud.listed("")) == 3
        delete(node)
        assert cloud.listed("") == []


class AzureVersions(Relay):
    """Azurite has no versioning, but checks the signatures. `versions` has the name of each ID, and `current` the ID of each name."""

    versions = current = None

    def respond(self, body):
        name, query = urllib.parse.urlsplit(self.path).path.partition(f"/{clouds.BUCKET}/")[2], self.query()
        if query.get("versionid") in self.current.values():
            return error(403, "OperationNotAllowedOnRootBlob")
        answer = super().respond(body)
        if answer[0] == 403:
            return answer
        if query.get("include") == "versions":
            blobs = "".join(
                f"<Blob><Name>{key}</Name><VersionId>{version}</VersionId></Blob>"
                for version, key in list(self.versions.items())
                if key.startswith(query["prefix"])
            )
            return 200, {}, f"\ufeff<EnumerationResults><Blobs>{blobs}</Blobs><NextMarker/></EnumerationResults>".encode()
        if self.command == "PUT":
            self.current[name] = f"2025-01-01T00:00:00.{uuid.uuid4().int % 10**7:07}Z"
            self.versions[self.current[name]] = name
        elif self.command == "DELETE" and "versionid" in query:
            del self.versions[query["versionid"]]
            return 202, {}, b""
        elif self.command == "DELETE":
            self.current.pop(name, None)
        return answer


def test_versions_of_azure_are_deleted(node, tmp_path):
    versions = {}
    with clouds.run_azure(tmp_path) as cloud, AzureVersions.before(cloud.location[-1], versions=versions, current={}) as url:
        add_tier(node, *cloud.location[:-1], f"{url}/{clouds.ACCOUNT}", *cloud.keys, "--bucket", clouds.BUCKET)
        store(node)
        assert len(versions) == 2
        delete(node)
        assert not versions and not cloud.listed("")
