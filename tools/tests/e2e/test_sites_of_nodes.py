"""Sites that have several nodes."""

import os

import pytest

from bodies import MIB
from bucketsd import wait_until
from deployment import Deployment
from site_deployments import Site
from test_sites import BUCKET, add_user, can_list, create_bucket, put, upload


@pytest.mark.long
def test_sites_become_equal_while_each_lacks_a_node():
    with Deployment(partitions=8) as east, Deployment(partitions=8) as west:
        here, there = (site.format().start().nodes[0] for site in (east, west))
        create_bucket(here)
        for number in range(20):
            put(here, f"before-{number}", os.urandom(number * 20_000))
        secret = west.directory / "secret"
        secret.write_text(there.secret_key)
        keys = ("--remote-access-key", there.access_key, "--remote-secret-file", secret)
        here.control("site", "add", "west", there.endpoint, *keys, "--own-name", "east", check=True)
        Site.wait_until_sent(here)

        for round_number, number in enumerate([1, 2]):
            key = add_user(east.nodes[number], f"user{number}")
            bodies = [os.urandom(5 * MIB), b"end"]
            upload(west.nodes[number].client(), f"parts-{number}", bodies)
            for site in (east, west):
                site.nodes[number].kill()
            for at in range(20):
                writer = (here, there)[(at + round_number) % 2]
                writer.client(retries=10).put_object(Bucket=BUCKET, Key=f"before-{at}", Body=os.urandom(100_000))
            for node in (here, there):
                Site.wait_until_sent(node)
            assert Site.versions(here, BUCKET) == Site.versions(there, BUCKET)
            assert here.client().get_object(Bucket=BUCKET, Key=f"parts-{number}")["Body"].read() == b"".join(bodies)
            wait_until(lambda key=key: can_list(there, key))
            for site in (east, west):
                site.nodes[number].start(60)
                site.wait_whole()
        assert len(Site.versions(west.nodes[1], BUCKET)) == 62
