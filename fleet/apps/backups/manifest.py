"""What a backup holds of an application beside the data of its volumes and images.  Later versions must read it."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from ..records import Contents

#: Raised with every change that an earlier version would restore wrongly.
FORMAT = 1


class Image(Struct, frozen=True):
    """A pushed image.  Its snapshot has its blobs, one after another."""

    digest: str
    tag: str
    platform: str
    blobs: list[tuple[str, int]]  # digests and sizes; the first is the image's manifest


class Inventory(Struct, frozen=True):
    """The live release of an application, and the names of all that it needs."""

    release: int
    contents: Contents
    volumes: dict[str, list[str]]  # by the name of their machine
    images: list[Image]
    files: list[str]  # versions of shipped files
    secrets: list[str]  # as they are stored: also versions, and logins of registries
    omitted: list[str]  # data that no backup can hold, in words
    notes: list[str]


class _Header(Struct, frozen=True):
    format: int
    argosy: str


class Manifest(_Header, frozen=True):
    """An inventory with the content of its files and secrets."""

    inventory: Inventory
    files: dict[str, bytes]
    secrets: dict[str, bytes]

    def __repr__(self) -> str:
        """Without the secrets."""
        return "Manifest(...)"

    def dump(self) -> bytes:
        """The content of its snapshot."""
        return msgspec.msgpack.encode(self)

    @classmethod
    def load(cls, data: bytes) -> Manifest:
        """The reverse of :meth:`dump`; raises ``ValueError``."""
        try:
            header = msgspec.msgpack.decode(data, type=_Header)
            if header.format > FORMAT:
                raise ValueError(f"the backup was made by Argosy {header.argosy}: upgrade this cluster first")
            return msgspec.msgpack.decode(data, type=cls)
        except msgspec.DecodeError as error:
            raise ValueError(f"the backup's manifest is damaged ({error}); choose another with --snapshot") from None
