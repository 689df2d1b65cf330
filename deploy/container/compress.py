#!/usr/bin/env python3
"""Compresses the layers of an image again, with libdeflate. deploy/release.sh calls this.

    deploy/container/compress.py OCI_FOLDER

The layers become 6 % smaller than with buildah's highest level, and remain in the format gzip. With zstd, Docker engines before
version 23 could not pull the image. The id of the image does not change, because it depends only on the uncompressed layers.
"""

import gzip
import hashlib
import json
import sys
from pathlib import Path
from subprocess import check_output
from typing import Any

Descriptor = dict[str, Any]


def path_of(folder: Path, descriptor: Descriptor) -> Path:
    return folder / "blobs" / str(descriptor["digest"]).replace(":", "/")


def replace_blob(folder: Path, descriptor: Descriptor, content: bytes) -> None:
    """Replaces the file that `descriptor` names, and changes `descriptor` so that it names the new file."""
    path_of(folder, descriptor).unlink()
    descriptor.update(digest=f"sha256:{hashlib.sha256(content).hexdigest()}", size=len(content))
    path_of(folder, descriptor).write_bytes(content)


def compress(folder: Path) -> None:
    index = json.loads((folder / "index.json").read_text())
    for image in index["manifests"]:
        manifest = json.loads(path_of(folder, image).read_text())
        for layer in manifest["layers"]:
            files = gzip.decompress(path_of(folder, layer).read_bytes())
            replace_blob(folder, layer, check_output(["libdeflate-gzip", "-10"], input=files))
        replace_blob(folder, image, json.dumps(manifest).encode())
    (folder / "index.json").write_text(json.dumps(index))


if __name__ == "__main__":
    compress(Path(sys.argv[1]))
