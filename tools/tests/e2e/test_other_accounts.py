"""Root finds out what fills the bucket of another account, and empties that bucket, by following the messages."""

import json
import re
import urllib.request

from bucketsd import wait_until
from operator_shell import Shell
from server_command import Server


def test_root_follows_the_refusal_into_the_bucket_of_a_team():
    with Server("data", MINIO_PROMETHEUS_AUTH_TYPE="public") as node:
        shell = Shell(node.start())
        red = json.loads(shell.attempt("bucketsctl account add red --json").stdout)
        s3 = node.client(red["accessKey"], red["secretKey"])
        s3.create_bucket(Bucket="red-data")
        s3.put_object(Bucket="red-data", Key="dumps/1", Body=b"x" * 1000)

        assert re.search(rf"(?m)^red-data +red \({red['account']}\) ", shell.run("bucketsctl bucket list"))
        [listed] = json.loads(shell.attempt("bucketsctl bucket list --json").stdout)
        assert (listed["account"], listed["accountName"]) == (red["account"], "red")
        series = f'buckets_account_info{{account="{red["account"]}",name="red"}} 1'
        wait_until(lambda: series in urllib.request.urlopen(f"{node.endpoint}/metrics", timeout=10).read().decode())

        refusal = shell.refusal("bucketsctl usage red-data")
        assert f"belongs to the account red ({red['account']})" in refusal
        key = json.loads(shell.follow(refusal, "bucketsctl key add", "--json 2>/dev/null"))
        as_red = f"BUCKETS_ROOT_ACCESS_KEY='{key['accessKey']}' BUCKETS_ROOT_SECRET_KEY='{key['secretKey']}'"
        assert "dumps/" in shell.run(f"{as_red} bucketsctl usage red-data")

        delete = "bucketsctl batch delete red-data/dumps/"
        assert "needs a bucket policy that allows the default account" in shell.refusal(f"{delete} --yes")
        allow = {
            "Effect": "Allow",
            "Principal": {"AWS": "arn:aws:iam::000000000000:root"},
            "Action": ["s3:ListBucket", "s3:DeleteObject"],
            "Resource": ["arn:aws:s3:::red-data", "arn:aws:s3:::red-data/*"],
        }
        node.client(key["accessKey"], key["secretKey"]).put_bucket_policy(Bucket="red-data", Policy=json.dumps({"Statement": [allow]}))
        shell.run(delete)
        wait_until(lambda: s3.list_objects_v2(Bucket="red-data")["KeyCount"] == 0)
