"""Gets the image of a release: from other machines, piece by piece, into the slot that does not run."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from fleet.updates.release import Statement
from kernel.ports import Slots
from kernel.turns import Turns

from ..operator.command import Command

logger = logging.getLogger("argosy.updater")

T = TypeVar("T")
#: Chunks that one question asks for, and seconds for the answer.
FETCH_CHUNKS, FETCH_S = 8, 20.0
#: Seconds to wait after a failure.
AGAIN_S = 5.0


class Download:
    """The image that is being staged, or was."""

    def __init__(self, turns: Turns, slots: Slots, router: Any, first_source: int) -> None:
        """``first_source``: differs between machines, so that they do not all ask the same one."""
        self._turns = turns
        self._slots = slots
        self._router = router
        self._source = first_source  # counts up when a machine does not have what it is asked for
        self.progress = ""
        self.verifying = False
        self.staged = ""  # the manifest of the image that was verified in the free slot

    async def advance(self, image: Statement, machines: list[str], rate: int, published: Iterable[str]) -> None:
        """Fetch more of an image, or write it to the free slot once nothing is missing.

        ``machines``: ids of those that may have it; ``rate``: bytes a second, or 0 for no limit;
        ``published``: manifests of images whose chunks this machine keeps for others.
        """
        try:
            missing = await self._in_slots(lambda: self._slots.missing(image.manifest))
            if missing:
                await self._fetch(image, missing, machines, rate)
            else:
                await self._write(image, published)
        except (OSError, ValueError) as error:  # of the disk, or a chunk that was damaged on its way
            logger.warning("version %s: %s", image.version, error)
            self.progress = str(error)
            self._source += 1
            await self._turns.sleep(AGAIN_S)

    async def _fetch(self, image: Statement, missing: list[str], machines: list[str], rate: int) -> None:
        """Fetch what is missing; with a limited rate one batch, because the next one may not be wanted any more."""
        for start in range(0, len(missing), FETCH_CHUNKS):
            self.progress = f"version {image.version}: {len(missing) - start} pieces are missing"
            chunks = await self._ask(missing[start : start + FETCH_CHUNKS], machines)
            if not chunks:
                await self._turns.sleep(AGAIN_S)
                return
            await self._keep(chunks)
            if rate:
                await self._turns.sleep(sum(map(len, chunks.values())) / rate)
                return
        self.progress = ""

    async def _ask(self, names: list[str], machines: list[str]) -> dict[str, bytes]:
        """Chunks from the first machine that has any of them."""
        for _ in machines:
            source = self._router.ref(machines[self._source % len(machines)], "control")
            try:
                answer = await self._turns.ask(source, Command("host.chunks", {"names": names}), FETCH_S)
                chunks = {name: data for name, data in answer["chunks"].items() if name in names}
            except Exception:  # it is off, or has no slots
                chunks = {}
            if chunks:
                return chunks
            self._source += 1
        return {}

    async def _keep(self, chunks: dict[str, bytes]) -> None:
        def keep() -> None:
            for name, data in chunks.items():
                self._slots.chunks.put(name, data)

        await self._in_slots(keep)

    async def _write(self, image: Statement, published: Iterable[str]) -> None:
        self.progress = f"version {image.version}: writing and verifying"
        self.verifying = True
        try:
            await self._in_slots(lambda: self._slots.write(image))
        finally:
            self.verifying = False
        self.staged, self.progress = image.manifest, ""
        await self._in_slots(lambda: self._slots.tidy(published))

    async def _in_slots(self, work: Callable[[], T]) -> T:
        result: T = await self._turns.outcome(lambda done: self._slots.call(work, done))
        return result
