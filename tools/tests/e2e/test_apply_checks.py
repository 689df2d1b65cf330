"""`bucketsctl apply` reads the JSON of `aws s3api`, and finds the mistakes of a file before it changes anything."""

import json

import pytest

RULE = {"ID": "dumps", "Status": "Enabled", "Filter": {"Prefix": "dumps/"}}


@pytest.fixture
def apply(server, tmp_path):
    def run(declared, *flags):
        (file := tmp_path / "declared.json").write_text(json.dumps(declared))
        return server.control("apply", file, *flags)

    return run


def test_settings_may_have_the_names_of_the_aws_cli(apply, s3, bucket):
    tags = [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]
    settings = {
        "lifecycle": {"Rules": [RULE | {"Filter": {"And": {"Prefix": "dumps/", "Tags": tags}}, "Expiration": {"Days": 14}}]},
        "cors": {"CORSRules": [{"AllowedMethods": ["GET", "PUT"], "AllowedOrigins": ["https://app.test"]}]},
        "tagging": {"TagSet": tags},
        "ownershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerPreferred"}]},
        "website": {"IndexDocument": {"Suffix": "index.html"}, "RoutingRules": [{"Redirect": {"HostName": "a.test"}}]},
    }
    declared = {"buckets": {bucket: {"settings": settings}}}
    assert (done := apply(declared)).returncode == 0, done
    for setting, read in [
        ("lifecycle", s3.get_bucket_lifecycle_configuration),
        ("cors", s3.get_bucket_cors),
        ("tagging", s3.get_bucket_tagging),
        ("website", s3.get_bucket_website),
    ]:
        stored = read(Bucket=bucket)
        assert {name: stored[name] for name in settings[setting]} == settings[setting]
    assert apply(declared).stdout == "nothing to change\n"


@pytest.mark.parametrize(
    ("settings", "users", "named"),
    [
        ({"lifecycle": {"Rule": RULE | {"Expiration": {"Days": "30d"}}}}, {}, "Expiration/Days"),
        ({"lifecycle": {"Rule": RULE | {"Expiration": {"Date": "31.12.2030"}}}}, {}, "a Date must have the form"),
        ({"lifecycle": {"Rule": RULE | {"Transition": {"Days": "30d", "StorageClass": "COLD"}}}}, {}, "whole numbers"),
        ({"versioning": {"Status": "On"}}, {}, "Status"),
        ({"encryption": {"Rule": {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES"}}}}, {}, "SSEAlgorithm"),
        ({"cors": {"CORSRule": {"AllowedOrigin": "*"}}}, {}, "AllowedMethod"),
        ({"policy": {"Statement": [{"Effect": "Permit"}]}}, {}, "policy"),
        ({}, {"robin": {"policies": ["read-only"]}}, "there is no policy read-only"),
        ({}, {"robin": {"groups": ["interns"]}}, "there is no group interns"),
    ],
)
def test_a_mistake_fails_the_dry_run_and_the_real_run_before_any_change(apply, s3, settings, users, named):
    for flags in (["--dry-run"], []):
        done = apply({"buckets": {"never-made": {"settings": settings}}, "users": users}, *flags)
        assert done.returncode != 0 and "nothing was changed" in done.stderr and named in done.stderr, done
    assert "never-made" not in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]


def test_a_dry_run_fails_for_a_missing_tier(apply):
    lifecycle = {"Rule": RULE | {"Transition": {"Days": 30, "StorageClass": "COLD"}}}
    done = apply({"buckets": {"never-made": {"settings": {"lifecycle": lifecycle}}}}, "--dry-run")
    assert done.returncode != 0 and "COLD is neither" in done.stderr
