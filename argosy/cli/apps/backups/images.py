"""Streams pushed images between the cluster and a repository, without a copy on the disk."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator

from actors.blobs.pieces import Piece, Position
from actors.images.layers import unpacked
from actors.operator.verbs.backups import app_backup as verbs
from argosy_core.rules.backups.manifest import Image
from argosy_core.rules.images import manifest
from kernel.errors import Failed

from ...session import ClientSession
from .session import answer


def read_image(session: ClientSession, image: Image) -> Iterator[bytes]:
    """Yield an image's blobs from the cluster. Each is verified, because later backups reuse the snapshot."""
    for digest, size in image.blobs:
        offset = 0
        checksum = hashlib.sha256()
        while offset < size:
            piece = answer(session, verbs.READ_LAYER(image.digest, Position(digest, offset)), Piece)
            data = unpacked(piece)
            checksum.update(data)
            offset = size if piece.is_last else offset + len(data)
            yield data
        if digest != f"sha256:{checksum.hexdigest()}":
            raise Failed(f"the image {image.tag} is damaged in the cluster; deploy the application again")


class SavedImage:
    """The stream of an image's snapshot as a :class:`~argosy.cli.images.push.Source`; blobs are read in their order."""

    def __init__(self, image: Image, read: Callable[[int], bytes]) -> None:
        self._read = read
        self._unread = iter(image.blobs)
        self.platform = image.platform
        _, manifest_size = next(self._unread)
        self.manifest = read(manifest_size)
        self._digest = manifest.digest_of(self.manifest)
        if self._digest != image.digest:
            raise Failed(f"the image {image.tag} is damaged in the repository")
        self.blobs = dict(image.blobs)

    def parts(self, digest: str, size: int) -> Iterator[tuple[int, bytes, bool]]:
        """Yield a blob in parts of ``size`` bytes: the offset of each, its data, and whether it is the last.

        The stream cannot seek, so the blobs before this one are read and dropped.
        """
        if digest == self._digest:
            yield 0, self.manifest, True
            return
        for blob_digest, blob_size in self._unread:
            for offset in range(0, max(blob_size, 1), size):
                data = self._read(min(size, blob_size - offset))
                if blob_digest == digest:
                    yield offset, data, offset + size >= blob_size
            if blob_digest == digest:
                return
