"""Pushes an image: sends the blobs that no machine has, and waits until the cluster keeps its copies."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from actors.blobs.kinds import LAYER
from actors.images.layers import packed
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import Begun, PushArguments
from fleet.images import names
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output import show
from ..output._pulse import pulse
from ..session import ClientSession, warn
from . import docker
from ._engine_image import EngineImage, NotPushed
from .archive import Layered, open_archive

#: Seconds that the cluster has to begin a push: it may have to remove unused images first.
BEGIN_S = 180.0


class Source(Protocol):
    """An image to push; its blobs are read in the order of ``blobs``."""

    manifest: bytes
    platform: str
    blobs: dict[str, int]

    def parts(self, digest: str, size: int) -> Iterator[tuple[int, bytes, bool]]:
        """A blob in parts of a given size: the offset of each, its data, and whether it is the last."""


class Outcome(Struct, frozen=True):
    """The result of a push."""

    image: str
    digest: str
    size: int
    sent: int  # bytes of blobs, as they travelled
    machines: list[str]

    @property
    def pinned(self) -> str:
        """The name by which a unit fixes the image."""
        return names.pinned(self.image, self.digest)


def push_from_engine(session: ClientSession, source: str, name: str, dry_run: bool, shows_progress: bool) -> Outcome:
    """Push the image with the id ``source`` as ``name``; raises ``ImageError``.  A dry run only finds its digest."""
    known = session.fetch(image_verbs.SHOW.query(name))
    if known is not None and known.source == source and known.machines and not known.lacks_copies:
        return Outcome(known.name, known.digest, known.size, 0, known.machines)
    with _read(session, source, name, shows_progress) as image:
        if dry_run:
            return Outcome(names.canonical(name), image.digest, sum(image.blobs.values()), 0, [])
        return push(session, image, name, source, shows_progress)


@contextmanager
def _read(session: ClientSession, source: str, name: str, shows_progress: bool) -> Iterator[Layered]:
    """Take from the engine the layers that the cluster lacks, or else the whole image."""
    contents = docker.contents(source)
    sizes = _known_sizes(session, name, contents.layers)
    with tempfile.TemporaryDirectory(prefix="argosy-image-") as folder:
        image = None
        # Pushing needs a tag, and removing that would delete an image that has no other.
        if sizes is not None and contents.repo_tags:
            with _progress(f"{name}: reading new layers", None, shows_progress) as advance, suppress(NotPushed):
                image = EngineImage(source, contents.layers, sizes, Path(folder), advance)
        if image is not None:
            yield image
            return
    with tempfile.TemporaryDirectory(prefix="argosy-image-") as folder:
        path = Path(folder) / "image.tar"
        with _progress(f"{name}: docker save", contents.size, shows_progress) as advance:
            docker.save(source, path, advance)
        with open_archive(path, name) as archive:
            yield archive


def _known_sizes(session: ClientSession, name: str, layers: list[str]) -> dict[str, int] | None:
    """The sizes of those layers that the cluster has; None if the host fails to tell."""
    try:
        return session.try_fetch(image_verbs.LAYERS.query(name, layers))
    except RemoteError, ClientTimeout, UnreachableError:
        return None


def _progress(what: str, total: int | None, is_shown: bool) -> AbstractContextManager[Callable[[int], None]]:
    return show.progress(what, total) if is_shown and total != 0 else nullcontext(lambda size: None)


def push(session: ClientSession, archive: Source, name: str, source: str, shows_progress: bool) -> Outcome:
    """Push the image of an archive as ``name``."""
    begun = session.fetch(
        image_verbs.BEGIN.query(name, archive.manifest, archive.platform), max(session.timeout, BEGIN_S)
    )
    for warning in begun.warnings:
        warn(warning)
    missing = [digest for digest in archive.blobs if digest in begun.missing]
    total = sum(archive.blobs[digest] for digest in missing)
    with _progress(name, total, shows_progress) as advance:
        sent = sum(_send(session, archive, name, begun, digest, advance) for digest in missing)
    arguments = PushArguments(name, archive.manifest, archive.platform, begun.ticket, begun.machines, source)
    with pulse(lambda: f"{name}: copying it to further machines"):
        while not session.fetch(image_verbs.COPY.query_of(arguments)):  # each call waits for some seconds
            pass
    pushed = session.fetch(image_verbs.PUSH.query_of(arguments))
    return Outcome(pushed.name, pushed.digest, pushed.size, sent, pushed.machines)


def _send(
    session: ClientSession, archive: Source, name: str, begun: Begun, digest: str, advance: Callable[[int], None]
) -> int:
    sent = 0
    for offset, data, is_last in archive.parts(digest, LAYER.piece_bytes_max):
        piece = packed(digest, offset, data, is_last)
        session.post(image_verbs.WRITE(name, begun.ticket, begun.machines[0], piece), begun.window)
        sent += len(piece.data)
        advance(len(data))
    return sent
