"""A table has files in several paths: what a purge deletes, what vended credentials reach, and which lifecycle rules are refused."""

import gzip
import hashlib
import json
import uuid

import pytest

import old_disks
import test_iceberg
from bucketsd import BINARIES
from errors import refused
from iceberg_rest import SCHEMA, Rest, append
from test_catalog_copies import COPY, ask, restore_text
from test_iceberg import FORBIDDEN, INVALID, ORDERS, VENDED, key_of, keys
from test_old_disks import opened
from test_upgrade import binaries_of_0_4_0
from wire import Wire

rest = test_iceberg.rest
user = test_iceberg.user


def stage(rest, name, location):
    return rest.create("sales", name, location=location, **{"stage-create": True})["metadata"]


def commit_staged(rest, name, metadata):
    updates = [
        {"action": "assign-uuid", "uuid": metadata["table-uuid"]},
        {"action": "add-schema", "schema": SCHEMA},
        {"action": "set-current-schema", "schema-id": -1},
        {"action": "set-location", "location": metadata["location"]},
    ]
    return rest.ok("POST", f"namespaces/sales/tables/{name}", {"requirements": [{"type": "assert-create"}], "updates": updates})


def update(rest, name, **fields):
    return rest.ok("POST", f"namespaces/sales/tables/{name}", {"updates": [fields]})


def append_from(location):
    """The first snapshot of a table, with its manifest list below `location`."""
    commit = append(1)
    commit["updates"][0]["snapshot"]["manifest-list"] = f"{location}/metadata/list.avro"
    return commit


def register(rest, name, location):
    return rest.ok("POST", "namespaces/sales/register", {"name": name, "metadata-location": location})


def purge(rest, name):
    rest.ok("DELETE", f"namespaces/sales/tables/{name}?purgeRequested=true")
    assert rest.send("HEAD", f"namespaces/sales/tables/{name}").status == 404


def vended_client(server, rest):
    loaded = rest.ok("GET", ORDERS, headers=VENDED)
    (credential,) = rest.ok("GET", f"{ORDERS}/credentials")["storage-credentials"]
    assert credential["prefix"] == loaded["storage-credentials"][0]["prefix"]
    config = credential["config"]
    return server.client(config["s3.access-key-id"], config["s3.secret-access-key"], session_token=config["s3.session-token"])


def expire(s3, bucket, prefix):
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": prefix}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})


def test_a_namespace_reports_its_folder_unless_it_has_a_location(rest, lake):
    assert rest.ok("GET", "namespaces/sales")["properties"] == {"location": f"s3://{lake}/sales"}
    rest.ok("POST", "namespaces/sales/properties", {"updates": {"location": f"s3://{lake}/else"}})
    assert rest.ok("GET", "namespaces/sales")["properties"] == {"location": f"s3://{lake}/else"}


def test_a_folder_is_purged_only_if_it_was_empty_when_its_table_was_staged_or_created(rest, server, s3, lake):
    s3.put_object(Bucket=lake, Key="used/other")
    s3.put_object(Bucket=lake, Key="marked/")
    staged = {folder: stage(rest, folder, f"s3://{lake}/{folder}") for folder in ("empty", "marked", "used")}
    # The UUID of a table in an empty folder says nothing about another folder.
    staged["borrowed"] = staged["empty"] | {"location": f"s3://{lake}/borrowed"}
    for folder, metadata in staged.items():
        s3.put_object(Bucket=lake, Key=f"{folder}/data/1")
        commit_staged(rest, folder, metadata)
    rest.create("sales", "created", location=f"s3://{lake}/created")
    for folder in [*staged, "created"]:
        rest.ok("POST", f"namespaces/sales/tables/{folder}", append(1))
        purge(rest, folder)
    assert {key.split("/")[0] for key in keys(s3, lake, "")} == {"_iceberg", "borrowed", "used"}
    assert any(f"s3://{lake}/used" in line and "kept files" in line for line in server.log().splitlines())


def test_a_staged_table_owns_a_chosen_folder_but_not_one_that_only_looks_chosen(rest, s3, lake):
    taken = uuid.uuid4()
    forged = {"table-uuid": str(taken), "location": f"s3://{lake}/sales/forged-{taken.hex}"}
    for name, metadata in {"chosen": stage(rest, "chosen", None), "forged": forged}.items():
        s3.put_object(Bucket=lake, Key=f"{key_of(metadata['location'])}/data/1")
        commit_staged(rest, name, metadata)
        purge(rest, name)
    assert (keys(s3, lake, "sales/chosen"), len(keys(s3, lake, "sales/forged"))) == ([], 2)


def test_no_table_owns_the_folder_of_a_namespace(rest, s3, lake):
    rest.create("sales", "outer", location=f"s3://{lake}/sales")
    rest.create("sales", "orders")
    rest.ok("DELETE", ORDERS)
    purge(rest, "outer")
    assert len(keys(s3, lake, "sales/orders")) == 1


@pytest.mark.parametrize("is_set_first", [True, False])
def test_no_table_owns_the_location_of_a_namespace(rest, s3, lake, is_set_first):
    placed = f"s3://{lake}/placed"
    if not is_set_first:
        rest.create("sales", "outer", location=placed)
    rest.ok("POST", "namespaces/sales/properties", {"updates": {"location": f"{placed}/"}})
    if is_set_first:
        rest.create("sales", "outer", location=placed)
    rest.create("sales", "orders", location=f"{placed}/orders")
    rest.ok("DELETE", ORDERS)
    if is_set_first:
        rest.ok("POST", "namespaces/sales/properties", {"removals": ["location"]})
    purge(rest, "outer")
    assert len(keys(s3, lake, "placed/orders")) == 1


@pytest.mark.parametrize("need", ["former location", "data path", "former data path", "clone", "registered", "gc.enabled", "unreadable"])
def test_a_purge_keeps_files_that_may_be_needed(rest, s3, lake, need):
    table = rest.create("sales", "orders")
    location = table["metadata"]["location"]
    key = f"{key_of(location)}/data/1"
    s3.put_object(Bucket=lake, Key=key)
    if need == "former location":
        rest.create("sales", "living", location=f"{location}/data")
        update(rest, "living", action="set-location", location=f"s3://{lake}/moved")
    elif need.endswith("data path"):
        rest.create("sales", "living", properties={"write.data.path": f"{location}/data/"})
        if need == "former data path":
            update(rest, "living", action="remove-properties", removals=["write.data.path"])
    elif need == "clone":
        rest.create("sales", "living")
        rest.ok("POST", "namespaces/sales/tables/living", append_from(location))
    elif need == "registered":
        rest.ok("DELETE", ORDERS)
        register(rest, "orders", table["metadata-location"])
        rest.ok("POST", ORDERS, append(1))
    elif need == "gc.enabled":
        update(rest, "orders", action="set-properties", updates={"gc.enabled": "False"})
    else:
        s3.delete_object(Bucket=lake, Key=key_of(table["metadata-location"]))
    purge(rest, "orders")
    assert keys(s3, lake, key) == [key]


def test_credentials_and_lifecycle_rules_know_all_paths_and_a_purge_deletes_only_the_folder(rest, server, s3, lake):
    properties = {"write.data.path": f"s3://{lake}/data/orders", "write.metadata.path": f"s3a://{lake}/lists/"}
    first = key_of(rest.create("sales", "orders", properties=properties)["metadata"]["location"])
    rest.create("sales", "items", properties={"write.data.path": f"s3://{lake}/data/items"})
    update(rest, "orders", action="set-location", location=f"s3://{lake}/second")
    vended = vended_client(server, rest)
    for folder in (first, "second", "data/orders", "lists"):
        vended.put_object(Bucket=lake, Key=f"{folder}/1")
        assert f"{folder}/1" in keys(vended, lake, f"{folder}/")
        with refused(409, "InvalidBucketState"):
            expire(s3, lake, f"{folder}/1")
    with refused(403):
        vended.put_object(Bucket=lake, Key="data/items/1")
    expire(s3, lake, "logs/")
    into_logs = {"updates": [{"action": "set-properties", "updates": {"write.data.path": f"s3://{lake}/logs/orders"}}]}
    assert rest.error("POST", ORDERS, into_logs) == INVALID
    s3.put_object(Bucket=lake, Key="data/items/1")
    purge(rest, "items")
    assert (keys(s3, lake, "sales/items"), keys(s3, lake, "data/items")) == ([], ["data/items/1"])


def test_a_table_that_writes_to_another_bucket_gets_no_credentials(rest, lake):
    rest.create("sales", "orders", properties={"write.data.path": f"s3://{lake}-other/data"})
    assert rest.ok("GET", ORDERS, headers=VENDED)["config"] == {}


@pytest.mark.parametrize("path", ["secret", ""])
def test_a_path_in_which_the_caller_may_not_write_is_not_remembered(rest, user, server, s3, lake, path):
    limited = user("s3:*", "*", {"Effect": "Deny", "Action": "s3:*", "Resource": f"arn:aws:s3:::{lake}/secret/*"})
    request = {"name": "orders", "schema": SCHEMA, "properties": {"write.data.path": f"s3://{lake}/{path}"}}
    assert limited.error("POST", "namespaces/sales/tables", request) == FORBIDDEN
    limited.create("sales", "orders")
    limited.ok("POST", ORDERS, append_from(f"s3://{lake}/{path}"))
    # A later commit of somebody with more rights does not add the path.
    rest.ok("POST", ORDERS, append(2))
    with refused(403):
        vended_client(server, rest).put_object(Bucket=lake, Key="secret/1")
    expire(s3, lake, "secret/")


def test_a_forged_copy_opens_no_folder_to_a_purge_and_hides_no_path(rest, server, s3, lake):
    s3.put_object(Bucket=lake, Key="used/other")
    for folder in ("used", "empty", "lent"):
        rest.create("sales", folder, location=f"s3://{lake}/{folder}")
    rest.create("sales", "orders", properties={"write.data.path": f"s3://{lake}/lent"})
    listed = {table["name"]: table for table in ask(server, "catalog", "list", lake)}

    def entry(name, **forged):
        file = listed[name]["metadataFile"]
        digest = hashlib.sha256(s3.get_object(Bucket=lake, Key=file)["Body"].read()).hexdigest()
        return {"folder": listed[name]["folder"], "file": f"/{file}", "sha256": digest, "paths": [], **forged}

    entries = {name: entry(name, empty=name != "orders") for name in listed}
    copy = {"format": 1, "counter": 1, "namespaces": [{"name": ["sales"], "properties": {}, "entries": entries}]}
    s3.put_bucket_versioning(Bucket=lake, VersioningConfiguration={"Status": "Enabled"})
    version = s3.put_object(Bucket=lake, Key=COPY, Body=json.dumps(copy))["VersionId"]
    ask(server, "catalog", "drop", lake, "--all", "--yes")
    ask(server, "catalog", "restore", lake, "--version-id", version)
    for folder in ("used", "empty", "lent"):
        purge(rest, folder)
    assert {key.split("/")[0] for key in keys(s3, lake, "")} == {"_iceberg", "sales", "used", "lent"}
    entries["orders"]["paths"] = ["*"]
    assert b"not valid" in restore_text(server, lake, json.dumps(copy), replaces=True).body


def test_compressed_metadata_is_registered_loaded_and_committed_to(rest, server, s3, lake):
    metadata = stage(rest, "orders", f"s3://{lake}/old")
    packed = gzip.compress(json.dumps(metadata).encode())
    request = {"name": "orders", "metadata-location": f"s3://{lake}/old/7.gz.metadata.json"}
    for bad in (packed[:-9], gzip.compress(b" " * (33 << 20))):
        s3.put_object(Bucket=lake, Key="old/7.gz.metadata.json", Body=bad)
        assert rest.error("POST", "namespaces/sales/register", request) == INVALID
    s3.put_object(Bucket=lake, Key="old/7.gz.metadata.json", Body=packed)
    assert rest.ok("POST", "namespaces/sales/register", request)["metadata"] == rest.ok("GET", ORDERS)["metadata"] == metadata
    shown = rest.wire.request("GET", "/buckets/admin/v1/catalogs/table", [("bucket", lake), ("metadataFile", "old/7.gz.metadata.json")])
    assert json.loads(shown.body)["columns"][0]["name"] == "id"
    assert rest.ok("POST", ORDERS, append(1))["metadata"]["current-snapshot-id"] == 1


@pytest.mark.long
def test_the_paths_of_tables_from_format_level_10_are_read_from_the_metadata():
    """Version 0.4.0 is the last that writes a catalog without paths."""
    with opened(old_disks.ARCHIVES / "level10.tar.xz") as (server, _, _):
        server.binaries = binaries_of_0_4_0()
        with Wire(server.start()) as wire:
            server.client().create_bucket(Bucket="lake")
            rest = Rest(wire, "lake")
            rest.ok("POST", "namespaces", {"namespace": ["sales"]})
            lenders = {name: rest.create("sales", name)["metadata"]["location"] for name in ("before", "after", "alone")}
            rest.create("sales", "orders", location=f"{lenders['before']}/in", properties={"write.data.path": f"{lenders['after']}/in"})
            update(rest, "orders", action="set-location", location="s3://lake/moved")
            rest.create("sales", "placed", location="s3://lake/placed", properties={"write.data.path": "s3://lake/data"})
        assert server.terminate() == 0

        server.binaries = BINARIES
        with Wire(server.start()) as wire:
            s3, rest = server.client(), Rest(wire, "lake")
            listed = json.loads(wire.request("GET", "/buckets/admin/v1/backup/buckets").body)["buckets"]
            query = [("bucket", "lake"), ("bucketId", next(found["id"] for found in listed if found["name"] == "lake"))]
            stored = json.loads(json.loads(wire.request("GET", "/buckets/admin/v1/backup/catalog", query).body))
            assert set(stored["namespaces"][0]["entries"]["placed"]) == {"folder", "file", "sha256"}
            vended_client(server, rest).put_object(Bucket="lake", Key=f"{key_of(lenders['before'])}/in/1")
            with refused(409, "InvalidBucketState"):
                expire(s3, "lake", "data/")
            for name in ("before", "alone"):
                purge(rest, name)
            update(rest, "orders", action="remove-properties", removals=["write.data.path"])
            purge(rest, "after")
            assert [name for name, location in lenders.items() if keys(s3, "lake", f"{key_of(location)}/metadata/")] == ["before", "after"]
