"""A real MinIO changes in every way while each kind of migration runs, is killed and resumes.

Afterwards both sides are equal, or the last command has failed and has named each difference. The checker shares nothing with the
comparison of `bucketsctl`: it takes the keys and version IDs from the record of the changes, never from MinIO's listings, reads all
bodies, and tries each access key.
"""

import contextlib
import datetime
import hashlib
import json
import random
import re
import signal
import subprocess
import time
import urllib.error
import urllib.request

import pytest
from botocore.exceptions import ClientError

from bucketsd import ACCESS_KEY, BINARIES, SECRET_KEY, clean_environment, run
from other_stores import run_minio
from programs import program
from server_command import Server
from test_migrate_disks import MIB, client_of, mc, put_parts
from test_minio_volume import node_on, stop_minio, wait_converted

BUCKETS = ("plain", "versioned", "locked")
# Each access key is tried on this bucket, which is never public.
PRIVATE = "private"
NESTED = ("a", "a/b", "a/b/c", "a/x/y/z", "a/folder/", "a.txt", "x[1", "x[1/*", "back\\slash", "back\\slash/ü +%", "dir/", "dir/k")
KEYS = (*NESTED, *(f"k{number}" for number in range(6)))
FIRST_RETENTION = datetime.datetime(2090, 1, 1, tzinfo=datetime.UTC)
HELD_BACK = "buckets did not get the settings that wait for the objects"


def secret_of(access_key):
    return f"secret-of-{access_key}"


class Changes:
    """Changes MinIO at random, and records what a checker has to look at."""

    def __init__(self, seed, directory):
        self.chance, self.directory = random.Random(seed), directory
        self.count = 0
        # The IDs of all versions and delete markers that a key has ever had, oldest first.
        self.ids = {}
        self.users, self.keys = [], []
        self.ever_issued = []
        # A copy stays under its legal hold, so the removal of its original cannot be repeated.
        self.released = set()
        self.waiting = []

    def connect(self, url):
        self.url, self.s3 = url, client_of(url)

    def fill(self):
        for bucket in (*BUCKETS, PRIVATE):
            self.s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "locked")
        self.s3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
        for bucket in BUCKETS:
            for key in self.chance.sample(KEYS, len(KEYS) * 2 // 3):
                self.put(bucket, key)
        self.add_user()
        self.add_key()

    def make(self, count):
        """Each kind of change occurs once before any kind is repeated."""
        of_objects = [self.put] * 5 + [self.delete, self.remove_version, self.tag, self.hold, self.retain] * 2 + [self.upload_parts]
        of_buckets = [self.tag_bucket, self.set_policy, self.set_lifecycle]
        of_users = [self.add_user, self.change_user, self.remove_user, self.add_key, self.remove_key]
        for _ in range(count):
            everything = of_objects + of_buckets + of_users
            self.waiting = self.waiting or self.chance.sample(everything, len(everything))
            change = self.waiting.pop()
            if change in of_users:
                change()
            elif change in of_buckets:
                change(self.chance.choice(BUCKETS))
            else:
                bucket = "locked" if change in (self.hold, self.retain) else self.chance.choice(BUCKETS)
                written = [key for of, key in self.ids if of == bucket]
                try:
                    change(bucket, self.chance.choice(KEYS if change == self.put else written))
                except ClientError as error:
                    # The version is gone, is a delete marker, or is locked.
                    assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (400, 403, 404, 405), error

    def number(self):
        self.count += 1
        return self.count

    def record(self, bucket, key, answer):
        version = answer.get("VersionId", "null")
        self.ids[bucket, key] = [known for known in self.ids.get((bucket, key), []) if known != version] + [version]

    def version(self, bucket, key):
        return {"Bucket": bucket, "Key": key} | ({} if bucket == "plain" else {"VersionId": self.chance.choice(self.ids[bucket, key])})

    def headers(self):
        return {"Metadata": {"write": str(self.number())}, "ContentType": self.chance.choice(("text/x", "image/y"))}

    def put(self, bucket, key):
        body = b"" if key.endswith("/") else self.chance.randbytes(self.chance.choice((1, 900, 600_000)))
        tags = self.chance.choice(({}, {"Tagging": "first=a%20b"}))
        self.record(bucket, key, self.s3.put_object(Bucket=bucket, Key=key, Body=body, **self.headers(), **tags))

    def upload_parts(self, bucket, key):
        key = key.rstrip("/")
        put_parts(self.s3, bucket, key, [self.chance.randbytes(size) for size in (5 * MIB + 1, 70)], **self.headers())
        self.record(bucket, key, self.s3.head_object(Bucket=bucket, Key=key))

    def delete(self, bucket, key):
        self.record(bucket, key, self.s3.delete_object(Bucket=bucket, Key=key))

    def remove_version(self, bucket, key):
        self.s3.delete_object(**self.version(bucket, key))

    def tag(self, bucket, key):
        if self.chance.random() < 0.3:
            self.s3.delete_object_tagging(**self.version(bucket, key))
        else:
            self.s3.put_object_tagging(**self.version(bucket, key), Tagging={"TagSet": [{"Key": "n", "Value": f"{self.number()} +"}]})

    def hold(self, bucket, key):
        status = self.chance.choice(("ON", "ON", "OFF"))
        if status == "OFF":
            self.released.add(f"{bucket}/{key}")
        self.s3.put_object_legal_hold(**self.version(bucket, key), LegalHold={"Status": status})

    def retain(self, bucket, key):
        until = FIRST_RETENTION + datetime.timedelta(days=self.number())
        retention = {"Mode": self.chance.choice(("GOVERNANCE", "COMPLIANCE")), "RetainUntilDate": until}
        self.s3.put_object_retention(**self.version(bucket, key), Retention=retention)

    def tag_bucket(self, bucket):
        self.s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "n", "Value": str(self.number())}]})

    def set_policy(self, _):
        if is_public(self.url, "plain"):
            self.s3.delete_bucket_policy(Bucket="plain")
        else:
            statement = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:ListBucket"], "Resource": ["arn:aws:s3:::plain"]}
            self.s3.put_bucket_policy(Bucket="plain", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))

    def set_lifecycle(self, bucket):
        rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": self.number()}}
        self.s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})

    def admin(self, *lines):
        mc(self.url, self.directory, *(f"admin {line}" for line in lines))

    def issue(self, kind):
        self.ever_issued.append(f"{kind}-{self.number():04}")
        return self.ever_issued[-1]

    def add_user(self):
        self.users.append(user := self.issue("user"))
        self.admin(f"user add m {user} {secret_of(user)}", f"policy attach m readwrite --user {user}")

    def change_user(self):
        user = self.chance.choice(self.users)
        # MinIO refuses to detach a policy twice.
        with contextlib.suppress(subprocess.CalledProcessError):
            self.admin(self.chance.choice((f"user disable m {user}", f"user enable m {user}", f"policy detach m readwrite --user {user}")))

    def remove_user(self):
        if len(self.users) == 1:
            self.add_user()
        user = self.users.pop(0)
        self.keys = [(owner, key) for owner, key in self.keys if owner != user]
        self.admin(f"user remove m {user}")

    def add_key(self):
        user, key = self.chance.choice(self.users), self.issue("key")
        self.admin(f"user enable m {user}", f"user svcacct add m {user} --access-key {key} --secret-key {secret_of(key)}")
        self.keys.append((user, key))

    def remove_key(self):
        if self.keys:
            self.admin(f"user svcacct {self.chance.choice(('rm', 'disable'))} m {self.keys.pop(0)[1]}")


def is_public(url, bucket):
    try:
        with urllib.request.urlopen(f"{url}/{bucket}", timeout=30):
            return True
    except urllib.error.HTTPError as error:
        with error:
            assert error.code == 403
        return False


def unless(statuses, request, **arguments):
    """The answer, or `None` if it has one of these statuses."""
    try:
        return request(**arguments)
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] in statuses, error
        return None


def read_version(s3, **version):
    """What must be equal, and the locks, which may be stronger in Buckets. `None` if there is no such object."""
    try:
        found = s3.get_object(**version)
    except ClientError as error:
        status = error.response["ResponseMetadata"]["HTTPStatusCode"]
        assert status in (404, 405, 503), error
        # A live migration lacks the body of a version that MinIO has removed too early. That differs from every version of MinIO.
        return (("no body",), (False, False, 0)) if status == 503 else None
    metadata = {name.lower(): value for name, value in found["Metadata"].items()}
    tags = sorted((tag["Key"], tag["Value"]) for tag in s3.get_object_tagging(**version)["TagSet"])
    until = found.get("ObjectLockRetainUntilDate")
    locks = (found.get("ObjectLockLegalHoldStatus") == "ON", found.get("ObjectLockMode") == "COMPLIANCE", until.timestamp() if until else 0)
    return (metadata["write"], hashlib.sha256(found["Body"].read()).hexdigest(), found["ContentType"], tuple(tags)), locks


def read_side(url, node, ids, access_keys):
    """Returns the objects by `BUCKET/KEY`, and everything else by a pattern for the message that would name it."""
    s3 = client_of(url)
    objects, others = {}, {}
    for (bucket, key), known in ids.items():
        current = read_version(s3, Bucket=bucket, Key=key)
        versions = [current] if bucket == "plain" else [read_version(s3, Bucket=bucket, Key=key, VersionId=one) for one in known]
        if any(versions):
            objects[f"{bucket}/{key}"] = (current and current[0], list(filter(None, versions)))
    for bucket in BUCKETS:
        others[f"{bucket}.*tag|tag.*{bucket}"] = (unless((404,), s3.get_bucket_tagging, Bucket=bucket) or {}).get("TagSet")
        others[f"{bucket}.*policy|policy.*{bucket}"] = is_public(url, bucket)
        rules = (unless((404,), s3.get_bucket_lifecycle_configuration, Bucket=bucket) or {}).get("Rules", [])
        others[f"{bucket}.*lifecycle|lifecycle.*{bucket}|{HELD_BACK}"] = [rule["Expiration"] for rule in rules]
    for key in access_keys:
        others[key] = bool(unless((403,), node.client(key, secret_of(key), endpoint=url).list_objects_v2, Bucket=PRIVATE))
    return objects, others


def listed_ids(s3):
    ids = {}
    for bucket in BUCKETS:
        for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
            for version in page.get("Versions", []):
                ids.setdefault((bucket, version["Key"]), []).insert(0, version["VersionId"])
    return ids


def is_same_key(theirs, ours):
    (their_current, originals), (our_current, copies) = theirs, ours
    # A version is copied once more when it becomes the current one again.
    history = list(dict.fromkeys(content for content, _ in copies))
    if their_current != our_current or history != [content for content, _ in originals]:
        return False
    return all(here >= there for content, locks in copies for here, there in zip(locks, dict(originals)[content], strict=True))


class Trial:
    def __init__(self, directory, seed, drives, changes_per_round):
        self.directory, self.drives, self.changes_per_round = directory, drives, changes_per_round
        self.changes = Changes(seed, directory)
        self.chance = random.Random(seed)
        self.kills = 0
        self.keys = directory / "source.toml"
        self.keys.touch(0o600)
        self.keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')

    @contextlib.contextmanager
    def minio(self, node):
        """Runs MinIO, and reads all that it has before it is stopped. Yields the arguments that name it as a source."""
        with run_minio(program("minio"), self.directory, self.drives) as (url, pid):
            self.changes.connect(url)
            if not self.changes.ids:
                self.changes.fill()
            yield [url, "--source-credentials", self.keys]
            self.theirs = read_side(url, node, self.changes.ids, self.changes.ever_issued)
            stop_minio(pid)

    def change(self):
        self.changes.make(self.changes_per_round)

    def interrupt(self, node, *arguments, changes=True, kills_node=False):
        """Runs `bucketsctl migrate` again and again while MinIO changes, and kills it at random moments."""
        line = [BINARIES / "bucketsctl", "migrate", *arguments, "--users", "--parallel", "2"]
        for turn in range(4):
            environment = clean_environment() | node.environment()
            with subprocess.Popen(line, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
                try:
                    self.changes.make(self.changes_per_round // 4 if changes and turn else 0)
                    time.sleep(self.chance.random() * 0.1 * (turn + 1))
                    if kills_node and turn == 2:
                        node.kill()
                finally:
                    process.kill()
            self.kills += process.returncode == -signal.SIGKILL
            if kills_node and turn == 2:
                node.start()

    def ctl(self, node, *arguments):
        return run("bucketsctl", *arguments, "--users", environment=node.environment(), timeout=240)

    def judge(self, node, last):
        """Checks the result against `last`, the command that has ended the migration. Returns the keys that differ."""
        their_objects, their_others = self.theirs
        our_objects, our_others = read_side(node.endpoint, node, listed_ids(client_of(node.endpoint)), self.changes.ever_issued)
        nothing = (None, [])
        names = their_objects.keys() | our_objects.keys()
        keys = {name for name in names if not is_same_key(their_objects.get(name, nothing), our_objects.get(name, nothing))}
        others = {pattern for pattern in their_others if their_others[pattern] != our_others[pattern]}
        details = {name: (their_objects.get(name), our_objects.get(name)) for name in keys}, others, last.stdout, last.stderr

        named = {name for name in names if re.search(rf"^bucketsctl: {re.escape(name)}(: |, version )", last.stderr, re.MULTILINE)}
        assert named == keys, f"{named ^ keys} {details}"
        assert all(re.search(pattern, last.stderr) for pattern in others), details
        assert (last.returncode != 0) == bool(keys or others), details
        assert self.kills > 0 and len(keys) < len(names) / 2, details
        return keys


def new_node():
    node = Server("data")
    node.access_key, node.secret_key = ACCESS_KEY, SECRET_KEY
    return node


def copying(trial):
    follow = ("--delete", "--delete-unrecorded", "--delete-versions")
    with new_node() as node:
        with trial.minio(node.start()) as source:
            trial.interrupt(node, *source, *follow, kills_node=True)
            trial.ctl(node, "migrate", *source)
            trial.change()
            last = trial.ctl(node, "migrate", *source, *follow, "--finish")
        assert trial.judge(node, last) <= trial.changes.released


def live(trial):
    with new_node() as node:
        with trial.minio(node.start()) as source:
            trial.interrupt(node, *source, "--live", kills_node=True)
            begun = trial.ctl(node, "migrate", *source, "--live")
            assert begun.returncode == 0, begun
            trial.change()
            node.kill()
            node.start()
            trial.change()
            # Only a run without `--finish` copies the settings again.
            trial.ctl(node, "migrate", *source, "--live")
            last = trial.ctl(node, "migrate", *source, "--live", "--finish", "--delete", "--delete-unrecorded")
            # A bucket whose migration goes on cannot be read without MinIO.
            trial.ctl(node, "migrate", *source, "--live", "--finish", "--ignore-problems")
        trial.judge(node, last)


def from_disks(trial):
    with new_node() as node:
        with trial.minio(node.start()) as source:
            trial.interrupt(node, *source)
            trial.ctl(node, "migrate", *source)
            trial.change()
        drives = ("--from-disks", trial.directory / trial.drives)
        trial.interrupt(node, *drives, changes=False, kills_node=True)
        trial.judge(node, trial.ctl(node, "migrate", *drives, "--finish"))


def volume(trial):
    """MinIO cannot run beside the node, so MinIO changes between two attempts, and the conversion starts over."""
    with node_on(trial.directory, trial.drives) as node:
        for _ in range(2):
            with trial.minio(node):
                trial.change()
            for _ in range(2):
                node.start()
                time.sleep(trial.chance.random() * 0.3)
                node.kill()
                trial.kills += 1
        wait_converted(node.start())
        assert not trial.judge(node, trial.ctl(node, "compare", "--from-disks", trial.directory / trial.drives))


@pytest.mark.long
@pytest.mark.seconds(900)
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize("kind", [copying, live, from_disks, volume])
def test_a_migration_ends_with_equal_sides_or_names_each_difference(tmp_path, kind, seed):
    kind(Trial(tmp_path, seed, "d1" if seed == 1 else "d{1...4}", 96))


def test_a_short_copy_ends_with_equal_sides(tmp_path):
    copying(Trial(tmp_path, 0, "d1", 24))
