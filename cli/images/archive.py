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
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, TypeVar, cast

import msgspec
import zstandard
from msgspec import Struct

from fleet.images import manifest, names
from fleet.images.manifest import Digest

from .docker import ImageError

T = TypeVar("T")
_GZIP = b"\x1f\x8b"
_ZSTD = b"\x28\xb5\x2f\xfd"
_READ_BYTES = 1024 * 1024
#: What reading a damaged archive raises.
_DAMAGE = (OSError, EOFError, tarfile.TarError, zlib.error, zstandard.ZstdError, RecursionError)


class _Entry(Struct, rename="pascal"):
    config: str
    layers: list[str] | None = None
    repo_tags: list[str] | None = None


class _RootFs(Struct):
    diff_ids: list[Digest] | None = None


class _Config(Struct):
    architecture: str
    os: str
    rootfs: _RootFs
    variant: str = ""


class Archive:
    """One image of an archive, with the manifest that it has in a cluster."""

    def __init__(self, tar: tarfile.TarFile, image: str) -> None:
        self._tar = tar
        entry = _choose(self._decode("manifest.json", list[_Entry]), image)
        config = self._decode(entry.config, _Config)
        digests = config.rootfs.diff_ids or []
        paths = entry.layers or []
        if len(digests) != len(paths):
            raise ValueError(f"it has {len(paths)} layers, and its configuration names {len(digests)}")
        self._paths = dict(zip(digests, paths, strict=True))
        sizes = {digest: self._size(path) for digest, path in self._paths.items()}
        data = self._open(entry.config).read()
        self.platform = "/".join(filter(None, (config.os, config.architecture, config.variant)))
        self.manifest = manifest.make((manifest.digest_of(data), len(data)), [(one, sizes[one]) for one in digests])
        self.digest = manifest.digest_of(self.manifest)
        self.blobs = manifest.blobs_of(self.manifest)
        self._small = {manifest.digest_of(data): data, self.digest: self.manifest}

    def parts(self, digest: str, size: int) -> Iterator[tuple[int, bytes, bool]]:
        """A blob in parts of a given size: the offset of each, its data, and whether it is the last."""
        total = self.blobs[digest]
        file = io.BytesIO(self._small[digest]) if digest in self._small else self._open(self._paths[digest])
        for offset in range(0, max(total, 1), size):
            yield offset, file.read(size), offset + size >= total

    def _open(self, path: str) -> IO[bytes]:
        """A member, uncompressed.  A layer that an image has twice may be a link."""
        try:
            file = self._tar.extractfile(posixpath.normpath(path))
        except KeyError:
            file = None
        if file is None:
            raise ValueError(f"it has no file {path:.200}")
        start = file.read(len(_ZSTD))
        file.seek(0)
        if start == _ZSTD:
            return zstandard.ZstdDecompressor().stream_reader(file, read_across_frames=True)
        return cast("IO[bytes]", gzip.GzipFile(fileobj=file)) if start.startswith(_GZIP) else file

    def _size(self, path: str) -> int:
        file = self._open(path)
        if file.seekable():
            return file.seek(0, io.SEEK_END)
        return sum(map(len, iter(lambda: file.read(_READ_BYTES), b"")))

    def _decode(self, path: str, kind: type[T]) -> T:
        try:
            return msgspec.json.decode(self._open(path).read(manifest.CONFIG_BYTES_MAX), type=kind)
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
    except _DAMAGE as error:
        cause = "it is not a whole archive of 'docker save'" if isinstance(error, tarfile.TarError) else error
        raise ImageError(f"{image} cannot be read from {path}: {cause}") from None
