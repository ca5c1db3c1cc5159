"""The manifest of a pushed image (OCI image specification 1.1).

Layers are always uncompressed, so a layer's digest is the one by which engines recognise what they already have.  The
same image therefore has the same manifest whichever engine saved it, and the manifest's digest identifies it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

MEDIA_TYPE = "application/vnd.oci.image.manifest.v1+json"
_CONFIG = "application/vnd.oci.image.config.v1+json"
_LAYER = "application/vnd.oci.image.layer.v1.tar"
#: The maximum number of layers; the engine's own limit is lower.
LAYERS_MAX = 128
#: The largest manifest, and the largest configuration.
MANIFEST_BYTES_MAX = 64 * 1024
CONFIG_BYTES_MAX = 4 * 1024 * 1024
#: The name of an architecture in images -> systemd's, where they differ.
_ARCHITECTURES = {"amd64": "x86-64", "386": "x86", "ppc64le": "ppc64-le", "loong64": "loongarch64"}

Digest = Annotated[str, Meta(pattern=r"^sha256:[0-9a-f]{64}\Z")]
Size = Annotated[int, Meta(ge=0, le=2**50)]
#: The sizes of blobs, by their digests.
Blobs = dict[Digest, Size]


class _Descriptor(Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    media_type: str
    digest: Digest
    size: Size


class _Manifest(Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    schema_version: int
    media_type: str
    config: _Descriptor
    layers: list[_Descriptor]


def digest_of(data: bytes) -> str:
    """The digest of a blob."""
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def make(config: tuple[str, int], layers: Iterable[tuple[str, int]]) -> bytes:
    """The manifest of a configuration and layers, each given by its digest and size."""
    listed = [_Descriptor(_LAYER, *layer) for layer in layers]
    return msgspec.json.encode(_Manifest(2, MEDIA_TYPE, _Descriptor(_CONFIG, *config), listed))


def blobs_of(manifest: bytes) -> Blobs:
    """The layers, the configuration and the manifest itself, in this order; raises ``ValueError``."""
    if len(manifest) > MANIFEST_BYTES_MAX:
        raise ValueError(f"manifest_bytes_max: a manifest has at most {MANIFEST_BYTES_MAX} bytes")
    try:
        read = msgspec.json.decode(manifest, type=_Manifest)
    except msgspec.DecodeError as error:
        raise ValueError(f"the manifest is invalid: {error}") from None
    if len(read.layers) > LAYERS_MAX:
        raise ValueError(f"layers_max: an image has at most {LAYERS_MAX} layers")
    if read.config.size > CONFIG_BYTES_MAX:
        raise ValueError(f"config_bytes_max: the configuration of an image has at most {CONFIG_BYTES_MAX} bytes")
    if manifest != make((read.config.digest, read.config.size), ((one.digest, one.size) for one in read.layers)):
        raise ValueError("the manifest is not one that 'argosy image push' writes")
    return {one.digest: one.size for one in (*read.layers, read.config)} | {digest_of(manifest): len(manifest)}


def architecture_of(platform: str) -> str:
    """The architecture of a platform like ``linux/arm/v7``, as systemd names it."""
    name = platform.partition("/")[2].partition("/")[0]
    return _ARCHITECTURES.get(name, name)


def runs_on(platform: str, architecture: str) -> bool:
    """Whether an image for a platform like ``linux/amd64`` runs on a machine; ``architecture`` is systemd's name."""
    system = platform.partition("/")[0]
    wanted = architecture_of(platform)
    return system == "linux" and (architecture in ("", wanted) or (wanted, architecture) == ("x86", "x86-64"))


def cross_platform(native: str, architectures: Sequence[str], deployed: Sequence[str] = ()) -> str:
    """The platform to build for; empty if a machine with one of these architectures runs the builder's own.

    Machines that run the ``deployed`` platforms come first, so that a new release can stay where the last one is.
    """
    in_use = [
        architecture for architecture in architectures if any(runs_on(platform, architecture) for platform in deployed)
    ]
    architectures = in_use or architectures
    if not architectures or any(runs_on(native, one) for one in architectures):
        return ""
    names = {theirs: ours for ours, theirs in _ARCHITECTURES.items()}
    return "linux/" + min(names.get(one, one) for one in architectures)
