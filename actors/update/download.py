"""Downloads the image of a release from other machines, and writes it to the inactive slot."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from argosy_core.rules.updates.release import Statement
from kernel.ports.protocols import Slots
from kernel.turns import Turns
from transport.router import Router

from ..blobs.kinds import RELEASE
from ..blobs.remote import RemoteStore
from ..blobs.transfer import Progress, Transfer, Unavailable
from .chunks import ChunkStore, in_slots

logger = logging.getLogger("argosy.updater")

#: Seconds to wait after a failure.
RETRY_S = 5.0


class Download:
    """The state of the image that is being staged, or was staged last."""

    def __init__(self, turns: Turns, slots: Slots, router: Router, first_source: int) -> None:
        """``first_source`` differs between machines, so that they do not all ask the same one."""
        self._turns = turns
        self._slots = slots
        self._router = router
        self._transfer = Transfer(turns, RELEASE, ChunkStore(turns, slots), first_source)
        self.progress = ""
        self.verifying = False
        self.staged = ""  # the manifest of the image that was verified in the inactive slot

    async def advance(self, image: Statement, machines: list[str], rate: int, published: Iterable[str]) -> None:
        """Fetch more of an image, or write it to the inactive slot once nothing is missing.

        ``machines``: ids of those that may have it; ``rate``: bytes a second, or 0 for no limit;
        ``published``: manifests of images whose chunks this machine keeps for others.
        """
        try:
            missing = await in_slots(self._turns, self._slots, lambda: self._slots.missing(image.manifest))
            if missing:
                await self._fetch(image, missing, machines, rate)
            else:
                await self._write(image, published)
        except Unavailable:  # the machines that have it are down, or are still downloading it
            await self._turns.sleep(RETRY_S)
        except (OSError, ValueError) as error:  # the disk failed, or the only copies of a chunk are damaged
            logger.warning("version %s: %s", image.version, error)
            self.progress = str(error)
            await self._turns.sleep(RETRY_S)

    async def _fetch(self, image: Statement, missing: list[str], machines: list[str], rate: int) -> None:
        """Fetch the missing chunks; with a rate limit only one batch, since the target may change before the next."""

        async def report(progress: Progress) -> bool:
            self._show(image, progress.blobs_left)
            return not rate

        self._show(image, len(missing))
        sources = [RemoteStore(self._turns, self._router.ref(machine, "control"), RELEASE) for machine in machines]
        await self._transfer.run(missing, sources, report, rate)

    def _show(self, image: Statement, missing: int) -> None:
        self.progress = f"version {image.version}: {missing} pieces are missing" if missing else ""

    async def _write(self, image: Statement, published: Iterable[str]) -> None:
        self.progress = f"version {image.version}: writing and verifying"
        self.verifying = True
        try:
            await in_slots(self._turns, self._slots, lambda: self._slots.write(image))
        finally:
            self.verifying = False
        self.staged = image.manifest
        self.progress = ""
        await in_slots(self._turns, self._slots, lambda: self._slots.tidy(published))
