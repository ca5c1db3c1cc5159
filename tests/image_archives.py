"""Archives of images as ``docker save`` writes them."""

from __future__ import annotations

import gzip
import io
import json
import random
import tarfile
from pathlib import Path

from argosy_core.rules.images.manifest import digest_of

MIB = 1024 * 1024


def noise(seed: int, size: int) -> bytes:
    """Data that cannot be compressed."""
    return random.Random(seed).randbytes(size)


def tar_of(files: dict[str, bytes | str]) -> bytes:
    """A tar archive, in which a text stands for a symbolic link."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            if isinstance(content, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, content
                tar.addfile(entry)
            else:
                entry.size, entry.mode = len(content), 0o755
                tar.addfile(entry, io.BytesIO(content))
    return data.getvalue()


def write_archive(path: Path, layers: list[bytes], architecture: str = "amd64", is_oci: bool = False) -> Path:
    """``is_oci``: as the containerd store writes it, with compressed layers; otherwise as engines before 25 do."""
    rootfs = {"type": "layers", "diff_ids": [digest_of(layer) for layer in layers]}
    config = json.dumps({"architecture": architecture, "os": "linux", "config": {}, "rootfs": rootfs}).encode()
    files: dict[str, bytes | str] = {"config.json": config}
    paths = []
    for number, layer in enumerate(layers):
        if is_oci:
            paths.append(f"blobs/sha256/{digest_of(packed := gzip.compress(layer, mtime=0))[7:]}")
            files[paths[-1]] = packed
        else:
            paths.append(f"{number}/layer.tar")
            files[paths[-1]] = layer if layers.index(layer) == number else f"../{layers.index(layer)}/layer.tar"
    files["manifest.json"] = json.dumps([{"Config": "config.json", "RepoTags": None, "Layers": paths}]).encode()
    path.write_bytes(tar_of(files))
    return path
