"""The image that users get is small. It has the profile `dist`: the program of `release`, which the other tests pack, is twice as large."""

import os

import pytest

from bucketsd import REPOSITORY
from releases import CPUS, MARKS, build_environment, output_of, released

pytestmark = MARKS


@pytest.mark.parametrize("architecture", CPUS)
def test_the_image_is_small(architecture, tmp_path):
    if os.environ.get("BUCKETS_PACKAGES"):
        image = released(architecture, "oci.tar")
    else:
        output_of(REPOSITORY / "deploy/release.sh", "--arch", architecture, "--out", tmp_path, env=build_environment())
        (image,) = tmp_path.glob("*.oci.tar")
    assert image.stat().st_size < 50_000_000
