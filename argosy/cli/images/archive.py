"""Reads an image from what ``docker save`` writes.

Engines before version 25 write a layout of their own, and later ones an OCI layout, in which the containerd store
leaves layers compressed.  Both have ``manifest.json``, which is all that this module relies on.
"""

from __future__ import annotations

import gzip
import io
import posixpath
import tarfile
import zlib
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from compression import zstd
from contextlib import contextmanager
from pathlib import Path
from typing import IO, cast

import msgspec
from msgspec import Struct

from argosy_core.rules.images import manifest, names
from argosy_core.rules.images.manifest import Digest

from . import programs
from .docker import ImageError

_GZIP = b"\x1f\x8b"
_ZSTD = b"\x28\xb5\x2f\xfd"
_READ_BYTES = 1024 * 1024
#: What reading a damaged archive raises.
DAMAGE = (OSError, EOFError, tarfile.TarError, zlib.error, zstd.ZstdError, RecursionError)


class _Entry(Struct, rename="pascal"):
    config: str
    layers: list[str] | None = None
    repo_tags: list[str] | None = None


class _RootFs(Struct):
    diff_ids: list[Digest] | None = None


class Config(Struct):
    """What a push needs of an image's configuration."""

    architecture: str
    os: str
    rootfs: _RootFs
    variant: str = ""

    @property
    def layers(self) -> list[str]:
        """The digests of the uncompressed layers, from the bottom up."""
        return self.rootfs.diff_ids or []


class Layered(ABC):
    """An image with the manifest that it has in a cluster."""

    def __init__(self, config: bytes, known_sizes: Mapping[str, int]) -> None:
        """Layers whose sizes are not known are read to find them."""
        read = msgspec.json.decode(config, type=Config)
        sizes = {one: known_sizes[one] if one in known_sizes else self._size(one) for one in set(read.layers)}
        self.platform = "/".join(filter(None, (read.os, read.architecture, read.variant)))
        layers = [(digest, sizes[digest]) for digest in read.layers]
        self.manifest = manifest.make((manifest.digest_of(config), len(config)), layers)
        self.digest = manifest.digest_of(self.manifest)
        self.blobs = manifest.blobs_of(self.manifest)
        self._small = {manifest.digest_of(config): config, self.digest: self.manifest}

    def parts(self, digest: str, size: int) -> Iterator[tuple[int, bytes, bool]]:
        """A blob in parts of a given size: the offset of each, its data, and whether it is the last."""
        total = self.blobs[digest]
        with io.BytesIO(self._small[digest]) if digest in self._small else self._layer(digest) as stored:
            file = _uncompressed(stored)
            for offset in range(0, max(total, 1), size):
                yield offset, file.read(size), offset + size >= total

    @abstractmethod
    def _layer(self, digest: str) -> IO[bytes]:
        """Open a layer, which may be compressed."""

    def _size(self, digest: str) -> int:
        with self._layer(digest) as stored:
            file = _uncompressed(stored)
            if file is stored:
                return file.seek(0, io.SEEK_END)
            size = 0
            while part := file.read(_READ_BYTES):
                programs.raise_if_stopped()
                size += len(part)
            return size


def _uncompressed(file: IO[bytes]) -> IO[bytes]:
    start = file.read(len(_ZSTD))
    file.seek(0)
    if start == _ZSTD:
        return cast("IO[bytes]", zstd.ZstdFile(file))
    return cast("IO[bytes]", gzip.GzipFile(fileobj=file)) if start.startswith(_GZIP) else file


class Archive(Layered):
    """One image of an archive."""

    def __init__(self, tar: tarfile.TarFile, image: str) -> None:
        self._tar = tar
        entry = _choose(self._decode("manifest.json", list[_Entry]), image)
        digests = self._decode(entry.config, Config).layers
        paths = entry.layers or []
        if len(digests) != len(paths):
            raise ValueError(f"it has {len(paths)} layers, and its configuration names {len(digests)}")
        self._paths = dict(zip(digests, paths, strict=True))
        super().__init__(self._read(entry.config), {})

    def _layer(self, digest: str) -> IO[bytes]:
        return self._open(self._paths[digest])

    def _open(self, path: str) -> IO[bytes]:
        """A member.  A layer that an image has twice may be a link."""
        try:
            file = self._tar.extractfile(posixpath.normpath(path))
        except KeyError:
            file = None
        if file is None:
            raise ValueError(f"it has no file {path:.200}")
        return file

    def _read(self, path: str) -> bytes:
        return self._open(path).read(manifest.CONFIG_BYTES_MAX)

    def _decode[T](self, path: str, kind: type[T]) -> T:
        try:
            return msgspec.json.decode(self._read(path), type=kind)
        except msgspec.DecodeError as error:
            raise ValueError(f"{path:.200}: {error}") from None


def _choose(entries: list[_Entry], image: str) -> _Entry:
    if len(entries) == 1:
        return entries[0]
    for entry in entries:
        if names.canonical(image) in map(names.canonical, entry.repo_tags or ()):
            return entry
    tags = ", ".join(tag for entry in entries for tag in entry.repo_tags or ())
    raise ValueError(f"it does not have {image}, but {tags or 'no tagged image'}")


@contextmanager
def open_archive(path: Path, image: str) -> Iterator[Archive]:
    """The image with this tag, or the archive's only one; raises :class:`ImageError`."""
    try:
        with tarfile.open(path) as tar:
            try:
                archive = Archive(tar, image)
            except ValueError as error:
                raise ImageError(f"{image} cannot be read from {path}: {error}") from None
            yield archive
    except DAMAGE as error:
        cause = "it is not a whole archive of 'docker save'" if isinstance(error, tarfile.TarError) else error
        raise ImageError(f"{image} cannot be read from {path}: {cause}") from None
