"""Pushes built images as they arrive, and takes several of them from the engine at the same time.

Only the calling thread uses the session.  Each other thread reads one image into a temporary folder.
"""

from __future__ import annotations

import shutil
import tempfile
import threading
from collections.abc import Collection
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

from actors.operator.verbs import image as image_verbs

from ..output import show
from ..session import ClientSession
from . import programs, push
from .builds import Build
from .push import Outcome, Parcel, Source

#: The most images that are being read, or wait on the disk to be sent.
IMAGES_MAX = 10
#: The part of the free temporary space that several images may take, by their whole sizes.  A single one may take all.
_DISK_SHARE = 0.25
#: The most new bytes of images that are pushed together.  Larger ones gain nothing, and would keep the others waiting.
_TOGETHER_BYTES_MAX = 16 * 1024 * 1024


@dataclass(eq=False)
class _Reading:
    """A built image that the cluster lacks."""

    build: Build
    #: Those of its layers that need not be read; None if the cluster has not told.
    sizes: dict[str, int] | None
    files: ExitStack = field(default_factory=ExitStack)

    @property
    def new_parts(self) -> set[str]:
        """The ids of its configuration and of the layers that it brings to the cluster."""
        return {self.build.image.id, *self.build.image.layers}.difference(self.sizes or ())


class Sender:
    """Pushes the images of ``count`` builds.  A dry run only finds the digests."""

    def __init__(self, session: ClientSession, count: int, dry_run: bool) -> None:
        self._session = session
        self._progress = show.progress if count == 1 else show.progress_lines
        self._dry_run = dry_run
        self._stop = threading.Event()
        self._threads = ThreadPoolExecutor(IMAGES_MAX, initializer=programs.STOP.set, initargs=(self._stop,))
        self._bytes_max = _DISK_SHARE * shutil.disk_usage(tempfile.gettempdir()).free
        self._waiting: list[_Reading] = []
        self._begun: dict[Future[Source], _Reading] = {}
        #: The blobs of the images that are done.
        self._sizes: dict[str, int] = {}
        self._outcomes: dict[Build, Outcome] = {}

    def run(self, builds: Collection[Future[Build]]) -> dict[Build, Outcome]:
        """Push the images of all builds.  The first failure ends all readings, and is raised."""
        building = set(builds)
        try:
            while building or self._begun:
                awaited: list[Future[Any]] = [*building, *self._begun]
                done = wait(awaited, return_when=FIRST_COMPLETED).done
                self._accept([future.result() for future in building & done])
                building -= done
                self._begin_readings()
                self._send(self._next_to_send())
                self._begin_readings()
        finally:
            self._stop.set()
            self._threads.shutdown(cancel_futures=True)
            for reading in self._begun.values():
                reading.files.close()
        return self._outcomes

    def _accept(self, builds: list[Build]) -> None:
        queries = {}
        tagged = self._session.fetch_all([image_verbs.SHOW.query(build.tag) for build in builds])
        for build, pushed in zip(builds, tagged, strict=True):
            if outcome := push.reused(pushed, build.image.id):
                self._outcomes[build] = outcome
            else:
                queries[build] = image_verbs.LAYERS.query(build.tag, build.image.layers)
        self._session.expect(*queries.values())
        self._waiting += [_Reading(build, push.known_sizes(self._session, query)) for build, query in queries.items()]

    def _begin_readings(self) -> None:
        for reading in list(self._waiting):
            if reading.sizes is not None:
                reading.sizes |= self._sizes
            if self._may_begin(reading):
                self._waiting.remove(reading)
                image = push.read_image(reading.build.image, reading.build.tag, reading.sizes, self._progress)
                self._begun[self._threads.submit(reading.files.enter_context, image)] = reading

    def _may_begin(self, reading: _Reading) -> bool:
        """Of images with a common new layer, one goes first, so that the others neither read nor send that."""
        others = self._begun.values()
        size = sum(one.build.image.size for one in (reading, *others))
        has_room = not others or (len(others) < IMAGES_MAX and size <= self._bytes_max)
        return has_room and all(reading.new_parts.isdisjoint(other.new_parts) for other in others)

    def _next_to_send(self) -> list[Future[Source]]:
        """Return the first image that has been read, with as many others as are small enough."""
        chosen: list[Future[Source]] = []
        total = 0
        for future, reading in self._begun.items():
            if future.done():
                blobs = future.result().blobs
                total += sum(blobs.get(part, 0) for part in reading.new_parts)
                if chosen and total > _TOGETHER_BYTES_MAX:
                    break
                chosen.append(future)
        return chosen

    def _send(self, futures: list[Future[Source]]) -> None:
        parcels = {}
        with ExitStack() as files:
            for future in futures:
                reading = self._begun.pop(future)
                files.enter_context(reading.files)
                parcels[reading.build] = Parcel(future.result(), reading.build.tag, reading.build.image.id)
            if self._dry_run:
                self._outcomes |= {build: push.foreseen(parcel) for build, parcel in parcels.items()}
            elif parcels:
                outcomes = push.push_all(self._session, list(parcels.values()), shows_progress=True)
                self._outcomes |= zip(parcels, outcomes, strict=True)
        for parcel in parcels.values():
            self._sizes |= parcel.image.blobs
