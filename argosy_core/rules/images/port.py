"""The port for images: the blobs on a machine's disk, and the images that Argosy has brought to its engine."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Protocol

from msgspec import Struct

#: Gets the result of work on another thread, or its error.
type Done[T] = Callable[[T | None, BaseException | None], None]


class Survey(Struct, frozen=True):
    """What a machine has of an image."""

    present: list[str]  # the digests of blobs
    room: int  # the bytes that it can still take; negative if its disk is too full already
    window: int = 1  # the pieces that a client may send before the first of them is answered


class Account(Struct, frozen=True):
    """The ids with which a container of an image starts."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()  # the supplementary ones


class LocalImage(Struct, frozen=True):
    """An image in a machine's engine."""

    digest: str  # empty if it has never been in a registry
    is_in_registry: bool = True  # False: the engine cannot tell; the containerd store gives every image a digest
    volumes: tuple[str, ...] = ()  # the paths that it declares with VOLUME
    data_format: dict[str, str] = {}  # the variables that state a database's major version and data path
    c_library: str = ""  # of PostgreSQL, whose text indexes depend on it: the distribution that provides it
    has_health_check: bool = False  # it declares one with HEALTHCHECK
    platforms: tuple[str, ...] = ()  # only of an image in a registry: those that it is available for, if it says so
    account: Account | None = None  # only if a user was asked for


class Layers(Protocol):
    """Blobs by their digests.  All methods block, and raise ``OSError`` and ``ArgosyError``."""

    def sizes(self) -> dict[str, int]:
        """All blobs."""

    def survey(self, blobs: Mapping[str, int]) -> Survey:
        """Which of these blobs are here."""

    def claim(self, ticket: str, blobs: Mapping[str, int]) -> list[str]:
        """Protect blobs from removal and reserve room for the missing ones, which are returned.

        The claim ends when it is released, or has not been used for some minutes.
        """

    def release(self, ticket: str) -> None:
        """End a claim, and delete its incomplete blobs."""

    def write(self, ticket: str, digest: str, offset: int, data: bytes, is_last: bool) -> None:
        """Store a part of a claimed blob; the blob becomes visible once it is complete, verified and synced.

        The parts within the window of :class:`Survey` may come in any order.
        """

    def read(self, digest: str, offset: int, count: int) -> tuple[bytes, bool] | None:
        """A part of a blob, and whether it is the last; None if the blob is missing, or was damaged and is deleted."""

    def compressed(self, digest: str, offset: int, compress: Callable[[], bytes]) -> bytes:
        """The result of ``compress`` for the part of a blob at an offset, which may be kept for the next caller."""
        return compress()

    def unclaimed(self) -> list[str]:
        """The blobs without a claim."""

    def remove(self, digests: Collection[str]) -> int:
        """Delete those blobs that nobody has claimed since :meth:`unclaimed` listed them; returns their bytes."""

    def shortage(self) -> int:
        """The bytes that should be freed on the disk; negative if there are that many to spare."""


class EngineImages(Protocol):
    """The images in the machine's engine.  All methods block, and raise ``Failed`` if the engine does not answer."""

    def brought(self) -> list[str]:
        """The canonical names of the images that Argosy has pulled, oldest first."""

    def remove(self, name: str, kept: Collection[str]) -> bool:
        """Remove an image that Argosy has pulled; False if a container uses it, or a name in ``kept`` would go too."""

    def remove_replaced(self) -> None:
        """Remove the images that Argosy has pulled, and whose names now belong to newer ones."""

    def is_short_of_space(self, needed: int = 0) -> bool:
        """Whether space should be freed on the engine's disk, if ``needed`` more bytes were written to it."""

    def is_crowded(self) -> bool:
        """Whether the engine's disk is so full that the images of older releases should go."""
        return False

    def find(self, image: str) -> LocalImage | None:
        """The image with this tag, if the engine has one."""

    def account(self, image: str, user: str) -> Account | None:
        """The ids of ``USER[:GROUP]`` in an image, by default of its own user; None if they are not known."""
        return None

    def registry_digest(self, image: str, login: dict[str, str] | None) -> str:
        """The digest that a name has in its registry now."""

    def platforms(self, image: str, login: dict[str, str] | None) -> dict[str, str]:
        """The platform of each digest in an image's index; an image without an index has itself, with no platform.

        The result is empty if the registry lacks the image, or cannot be reached without the engine.  Raises ``Failed``
        if the registry is overloaded.
        """

    def find_in_registry(self, image: str, login: dict[str, str] | None) -> LocalImage:
        """That digest, with the image's platforms."""
        return LocalImage(self.registry_digest(image, login))


class Download(Protocol):
    """A blob that the engine is waiting for.  Any thread may call the methods."""

    digest: str

    def send(self, data: bytes, is_last: bool, done: Done[None]) -> None:
        """Pass on the next part; ``done`` gets an error if the engine no longer wants it."""

    def fail(self, reason: str) -> None:
        """The rest cannot be had."""


class Images(Protocol):
    """Everything about images on one machine."""

    @property
    def layers(self) -> Layers:
        """The blobs that it keeps for the cluster."""

    @property
    def engine(self) -> EngineImages:
        """The images in its engine."""

    @property
    def is_used(self) -> bool:
        """Whether the machine has ever kept a blob or pulled an image."""

    def call[T](self, work: Callable[[], T], done: Done[T]) -> None:
        """Run blocking work on another thread."""

    def serve(self, deliver: Callable[[Download], None]) -> None:
        """Have ``deliver`` called for each blob of a pushed image that the engine requests."""

    def on_shortage(self, clean: Callable[[], None]) -> None:
        """Have ``clean`` called when space becomes short while the engine pulls an image."""
