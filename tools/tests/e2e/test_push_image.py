"""deploy/push-image.sh puts the images of both architectures into a real registry, under one name."""

import json
import os
import ssl
import subprocess
import urllib.request

import pytest

from bucketsd import REPOSITORY, free_port
from certificates import Authority
from programs import program, running
from releases import output_of

pytestmark = pytest.mark.long
SCRIPT = REPOSITORY / "deploy/push-image.sh"


@pytest.fixture
def release(tmp_path):
    """Images with the names of deploy/release.sh, which contain one small file."""
    folder = tmp_path / "with space"
    folder.mkdir()
    (tmp_path / "Containerfile").write_text("FROM scratch\nCOPY Containerfile /\n")
    buildah = [program("buildah"), "--root", folder / "../store", "--runroot", folder / "../run", "--storage-driver", "vfs"]
    for architecture in ("amd64", "arm64"):
        archive = f"oci-archive:buckets-1.2.3-linux-{architecture}.oci.tar:localhost/small:1.2.3"
        output_of(*buildah, "build", "--isolation", "chroot", "--platform", f"linux/{architecture}", "--tag", "small", tmp_path)
        output_of(*buildah, "push", "small", archive, cwd=folder)
    output_of("sh", "-c", "sha256sum *.tar >SHA256SUMS", cwd=folder)
    return folder


def test_each_architecture_finds_its_image(release, tmp_path):
    port = free_port()
    address = f"127.0.0.1:{port}"
    authority = Authority(tmp_path)
    tls = dict(zip(("certificate", "key"), map(str, authority.issue("registry")), strict=True))
    settings = {"version": "0.1", "storage": {"inmemory": {}}, "http": {"addr": address, "tls": tls}}
    (tmp_path / "registry.yml").write_text(json.dumps(settings))
    trusting = ssl.create_default_context(cafile=authority.pem)

    def get(path, kind):
        accepted = {"Accept": f"application/vnd.oci.image.{kind}"}
        request = urllib.request.Request(f"https://{address}/v2/owner/store/{path}", headers=accepted)
        with urllib.request.urlopen(request, context=trusting) as answer:
            return json.load(answer)

    with running([program("docker-registry"), "serve", tmp_path / "registry.yml"], port):
        environment = os.environ | {"SSL_CERT_FILE": str(authority.pem)}
        output_of(SCRIPT, release, f"{address}/owner/store:1.2.3", env=environment)
        found = []
        for entry in get("manifests/1.2.3", "index.v1+json")["manifests"]:
            manifest = get(f"manifests/{entry['digest']}", "manifest.v1+json")
            image = get(f"blobs/{manifest['config']['digest']}", "config.v1+json")
            found.append((entry["platform"]["architecture"], image["architecture"]))
        assert found == [("amd64", "amd64"), ("arm64", "arm64")]


def test_a_release_without_one_architecture_is_refused(release):
    (release / "buckets-1.2.3-linux-arm64.oci.tar").unlink()
    done = subprocess.run([SCRIPT, release, f"127.0.0.1:{free_port()}/owner/store:1.2.3"], capture_output=True, text=True)
    assert done.returncode == 1 and "one for arm64" in done.stderr, done.stderr
