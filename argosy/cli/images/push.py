"""Pushes an image: sends the blobs that no machine has, and waits until the cluster keeps its copies."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple, Protocol

from msgspec import Struct

from actors.operator.verb import Query
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import Begun, PushArguments, Pushed
from argosy_core.rules.images import manifest, names
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from actors.blobs.kinds import LAYER
lazy from actors.images.layers import packed

from ..output import show
from ..output.pulse import pulse
from ..session import ClientSession, warn
from . import docker
lazy from .archive import open_archive
lazy from .engine_image import EngineImage, NotPushed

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


class Parcel(NamedTuple):
    """An image, its tag in the cluster, and its id in the client's engine if it comes from there."""

    image: Source
    name: str
    source: str


def reused(known: Pushed | None, source: str) -> Outcome | None:
    """Return the outcome of a push that is needless, because its tag has the image with the id ``source``."""
    if known is not None and known.source == source and known.machines and not known.lacks_copies:
        return Outcome(known.name, known.digest, known.size, 0, known.machines)
    return None


def foreseen(parcel: Parcel) -> Outcome:
    """Return the outcome of a dry run, which only finds the digest."""
    image = parcel.image
    return Outcome(names.canonical(parcel.name), manifest.digest_of(image.manifest), sum(image.blobs.values()), 0, [])


def push_from_engine(
    session: ClientSession, source: docker.Present, name: str, dry_run: bool, shows_progress: bool
) -> Outcome:
    """Push an image of the client's engine as ``name``; raises ``ImageError``."""
    if outcome := reused(session.fetch(image_verbs.SHOW.query(name)), source.id):
        return outcome
    sizes = known_sizes(session, image_verbs.LAYERS.query(name, source.layers))
    with read_image(source, name, sizes, partial(_progress, is_shown=shows_progress)) as image:
        parcel = Parcel(image, name, source.id)
        return foreseen(parcel) if dry_run else push_all(session, [parcel], shows_progress)[0]


def known_sizes(session: ClientSession, query: Query[dict[str, int]]) -> dict[str, int] | None:
    """Return the sizes of those layers that the cluster has; None if the host fails to tell."""
    try:
        return session.try_fetch(query)
    except RemoteError, ClientTimeout, UnreachableError:
        return None


@contextmanager
def read_image(
    source: docker.Present,
    name: str,
    sizes: Mapping[str, int] | None,
    progress: Callable[[str, int | None], AbstractContextManager[Callable[[int], None]]],
) -> Iterator[Source]:
    """Take from the engine the layers whose ``sizes`` are not known, or else the whole image."""
    with tempfile.TemporaryDirectory(prefix="argosy-image-") as folder:
        image = None
        # Pushing needs a tag, and removing that would delete an image that has no other.
        if sizes is not None and source.repo_tags:
            with progress(f"{name}: reading new layers", None) as advance, suppress(NotPushed):
                image = EngineImage(source.id, source.layers, sizes, Path(folder), advance)
        if image is not None:
            yield image
            return
    with tempfile.TemporaryDirectory(prefix="argosy-image-") as folder:
        path = Path(folder) / "image.tar"
        with progress(f"{name}: docker save", source.size) as advance:
            docker.save(source.id, path, advance)
        with open_archive(path, name) as archive:
            yield archive


def _progress(what: str, total: int | None, is_shown: bool) -> AbstractContextManager[Callable[[int], None]]:
    return show.progress(what, total) if is_shown and total != 0 else nullcontext(lambda size: None)


def push(session: ClientSession, archive: Source, name: str, source: str, shows_progress: bool) -> Outcome:
    """Push the image of an archive as ``name``."""
    return push_all(session, [Parcel(archive, name, source)], shows_progress)[0]


def push_all(session: ClientSession, parcels: Sequence[Parcel], shows_progress: bool) -> list[Outcome]:
    """Push images in the round trips of one.  The cluster reserves their room only for some minutes without data."""
    announcements = [image_verbs.BEGIN.query(name, image.manifest, image.platform) for image, name, _ in parcels]
    answers = session.fetch_all(announcements, max(session.timeout, BEGIN_S))
    sent = []
    pushes = []
    for (image, name, source), begun in zip(parcels, answers, strict=True):
        for warning in begun.warnings:
            warn(warning)
        missing = [digest for digest in image.blobs if digest in begun.missing]
        with _progress(name, sum(image.blobs[digest] for digest in missing), shows_progress) as advance:
            sent.append(sum(_send(session, image, name, begun, digest, advance) for digest in missing))
        pushes.append(PushArguments(name, image.manifest, image.platform, begun.ticket, begun.machines, source))
    with pulse(lambda: f"{', '.join(one.name for one in parcels)}: copying it to further machines"):
        copies = [image_verbs.COPY.query_of(arguments) for arguments in pushes]
        while not all(session.fetch_all(copies)):  # each call waits for some seconds
            pass
    pushed = session.fetch_all([image_verbs.PUSH.query_of(arguments) for arguments in pushes])
    return [Outcome(one.name, one.digest, one.size, size, one.machines) for one, size in zip(pushed, sent, strict=True)]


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
