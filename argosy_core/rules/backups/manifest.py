"""What a backup holds of an application beside the data of its volumes and images.  Later versions must read it."""

from __future__ import annotations

from collections.abc import Callable

import msgspec
from msgspec import Struct

from ..apps.records import Commit, Contents
from .saved_settings import SavedSettings

#: Raised with every change that an earlier version would restore wrongly.
FORMAT = 1
#: A voter holds a manifest in memory.  An application's shipped files take 128 MiB at most, and its secrets the rest.
MANIFEST_BYTES_MAX = 160 * 1024 * 1024
_LIMIT = f"manifest_bytes_max: {MANIFEST_BYTES_MAX // 2**20} MiB"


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
    sync: dict[str, bool] = {}  # that setting of its replicated volumes
    settings: SavedSettings = SavedSettings()
    beyond: list[str] = []  # why a restore in another cluster needs --trust; a restore does not rely on it
    failed_migration: int = 0  # the release whose maintenance window is still open
    commit: Commit | None = None
    architectures: dict[str, str] = {}  # by volume, that of the machine which had it
    ways_back: list[str] = []  # the backups that ``app rollback --data`` can restore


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
        """The content of its snapshot; raises ``ValueError`` if no restore would read it."""
        if len(data := msgspec.msgpack.encode(self)) > MANIFEST_BYTES_MAX:
            raise ValueError(f"{_LIMIT} for the release with its files and secrets; delete secrets that are not used")
        return data

    @classmethod
    def read(cls, read: Callable[[int], bytes]) -> Manifest:
        """As :meth:`load`, from a stream, of which no more than the limit is read."""
        if len(data := read(MANIFEST_BYTES_MAX + 1)) > MANIFEST_BYTES_MAX:
            raise ValueError(f"{_LIMIT}, and this backup's manifest is larger; choose another with --snapshot")
        return cls.load(data)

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
