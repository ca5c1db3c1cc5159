"""Makes up for what buildx leaves undone when it exports a cache to the targets of ``build.cache_to``."""

from __future__ import annotations

import csv
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec

_BLOB = re.compile(r"[0-9a-f]{64}")


class _Descriptor(msgspec.Struct, rename="camel"):
    digest: str
    media_type: str = ""


class _Manifest(msgspec.Struct):
    """An index or a manifest of an OCI image layout."""

    manifests: list[_Descriptor] = []
    layers: list[_Descriptor] = []
    config: _Descriptor | None = None


def _attributes(target: str) -> dict[str, str]:
    pairs = (field.partition("=") for field in next(csv.reader([target]), ()))
    return {key.lower(): value for key, _, value in pairs}


def why_skipped(target: str) -> str:
    """Return why buildx would skip a target without an error, or an empty string."""
    given = _attributes(target)
    has_token = given.get("token") or os.environ.get("ACTIONS_RUNTIME_TOKEN")
    urls = (given.get("url"), given.get("url_v2"), *map(os.environ.get, ("ACTIONS_CACHE_URL", "ACTIONS_RESULTS_URL")))
    if given.get("type") != "gha" or (has_token and any(urls)):
        return ""
    return "type=gha needs ACTIONS_RUNTIME_TOKEN and ACTIONS_RESULTS_URL, which a 'run:' step lacks; use type=local"


@contextmanager
def pruning(target: str, folder: Path) -> Iterator[None]:
    """Delete the blobs of a local cache that the export inside the block has made useless. BuildKit keeps them all."""
    given = _attributes(target)
    if given.get("type") != "local" or not given.get("dest"):
        yield
        return
    layout = folder / given["dest"]
    earlier = [blob for blob in layout.glob("blobs/sha256/*") if _BLOB.fullmatch(blob.name)]
    yield
    with suppress(OSError, msgspec.DecodeError):  # A layout that is not understood stays whole.
        used = set(_blobs_of(layout, layout / "index.json"))
        for blob in earlier:
            if blob.name not in used:
                blob.unlink()


def _blobs_of(layout: Path, file: Path) -> Iterator[str]:
    manifest = msgspec.json.decode(file.read_bytes(), type=_Manifest)
    for descriptor in filter(None, (*manifest.manifests, *manifest.layers, manifest.config)):
        name = descriptor.digest.removeprefix("sha256:")
        yield name
        if ".manifest." in descriptor.media_type or ".index." in descriptor.media_type:
            yield from _blobs_of(layout, layout / "blobs/sha256" / name)
