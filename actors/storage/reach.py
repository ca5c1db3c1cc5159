"""Finds out whether this machine alone cannot reach the storage, and helps others to find that out.

These are parts of the mounter.  See :mod:`argosy_core.rules.storage.doubts`.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable

from argosy_core.rules.records import key_of, names_in
from argosy_core.rules.storage import doubts
from argosy_core.rules.storage.doubts import DOUBTS, TESTIMONIES, Testimony
from argosy_core.store import commands
from kernel.ports.replicated import StorageError, StorageTimeout

from ..store_client import Mirror
from .link import Link, put_leased
from .progress import Progress

logger = logging.getLogger("argosy.storage")

#: The fewest seconds between two probes of a machine that has volumes mounted.
REACH_S = 2.0
#: Seconds without an answer after which it has a doubt, and after which it tries a new connection for as long again.
_DOUBT_S = 5.0
_RECONNECT_AFTER_S = 14.0
#: Seconds between two writes of a witness, and for the last probe before a verdict.
_STEP_S = 1.0
#: A witness testifies after so many seconds in which no write has taken longer than this.
_STEADY_S = 4.0
_PROMPT_S = 2.0
#: Seconds without an answer after which a shutdown no longer waits for the storage.  Ceph replaces a lost OSD sooner.
SILENT_S = 20.0


class Reach:
    """This machine's own access to the storage."""

    def __init__(self, link: Link, on_change: Callable[[], None]) -> None:
        #: whether the storage has served another machine while it did not answer this one, and has not answered since
        self.is_cut_off = False
        #: A machine whose volumes complete their writes is not cut off, whatever the probes say.
        self.progress = Progress(link)
        self._link = link
        self._on_change = on_change

    async def is_silent(self) -> bool:
        """Return whether the storage does not answer at all.  This needs no quorum.

        One probe gets the whole time, or a slow storage would count as silent.
        """
        actor = self._link.actor
        deadline = actor.now() + (_DOUBT_S if self.is_cut_off else SILENT_S)
        while (left := deadline - actor.now()) > _STEP_S:  # A probe ends early if its connection is replaced.
            if await self._is_answered(left):
                return False
        return not await self._is_answered(_STEP_S) and not await self.progress.is_writing()

    async def check(self, has_doubt: bool) -> None:
        """Probe the storage.  Without an answer, go on until there is one, or a verdict.  Raises the store's errors.

        ``has_doubt``: an earlier check has left its doubt in the store.
        """
        link = self._link
        began = self._link.actor.now()
        if await self._is_answered(_DOUBT_S) or (self.is_cut_off and await self.progress.is_writing()):
            self._set(False)
        elif not self.is_cut_off:
            logger.info("the storage has not answered for %g s; other machines are asked to test it", _DOUBT_S)
            has_doubt = True
            revision = await put_leased(link.store, link.machine, doubts.host_doubt(link.machine), doubts.PADDING)
            self._set(bool(revision) and await self._is_alone(revision, began))
        if has_doubt:
            await link.store.write([commands.delete(doubts.host_doubt(link.machine))])

    async def _is_alone(self, revision: int, began: float) -> bool:
        """Every probe gets as much time as the first, or a storage that answers slowly would count as silent.

        After an outage of the network, TCP may take long to resume an old connection, so a new one is tried.  The
        volumes are tried meanwhile, and have the last word.
        """
        link = self._link
        while not await self._is_answered(_DOUBT_S):
            if await link.store.get(doubts.host_doubt(link.machine)) is None:  # it has ended with the lease
                return False
            if link.actor.now() - began >= _RECONNECT_AFTER_S and await self._has_witness(revision):
                self.progress.begin_trial()
                if await self._is_answered(_DOUBT_S, reconnects=True) or await self._is_answered(_STEP_S):
                    return False
                if await self.progress.has_passed():
                    logger.info("the storage does not answer the probes, but the volumes complete their writes")
                    return False
                if await self._has_witness(revision):
                    return True
        return False

    async def _has_witness(self, revision: int) -> bool:
        found = await self._link.store.list(TESTIMONIES)
        return doubts.is_alone(self._link.machine, revision, ((key, item.value) for key, item in found.items()))

    async def _is_answered(self, seconds: float, reconnects: bool = False) -> bool:
        """A refusal is an answer."""
        try:
            await self._link.call(self._link.port.probe, seconds, reconnects=reconnects)
        except StorageError as error:
            return not isinstance(error, StorageTimeout)
        return True

    def _set(self, is_cut_off: bool) -> None:
        if is_cut_off != self.is_cut_off:
            self.is_cut_off = is_cut_off
            self._on_change()


async def testify(link: Link, mirror: Mirror) -> None:
    """Write to the storage for as long as other machines have doubts, which ``mirror`` has, and store the outcome."""
    key = key_of(TESTIMONIES, link.machine)
    stated = 0
    writes: deque[tuple[float, int]] = deque()  # prompt ones in a row: when each began, and the newest doubt then
    try:
        while newest := newest_doubt(link.machine, mirror):
            began = link.actor.now()
            try:
                await link.call(link.port.probe, _PROMPT_S, writes=True)
                writes.append((began, newest))
            except StorageError:
                writes.clear()
            revision = stated if writes else 0
            while writes and link.actor.now() - writes[0][0] >= _STEADY_S:
                revision = writes.popleft()[1]
            if revision > stated:
                logger.info("the storage answers this machine, while another has doubts")
                stated = revision
                await put_leased(link.store, link.machine, key, Testimony(revision).dump())
            elif stated and not revision:
                await link.store.write([commands.delete(key)])
                stated = 0
            await link.actor.sleep(max(0.0, began + _STEP_S - link.actor.now()))
    finally:
        if stated:
            link.actor.propose(commands.delete(key))


def newest_doubt(witness: str, mirror: Mirror) -> int:
    """The revision of the newest doubt of another machine; 0 if there is none."""
    return max((item.mod for key, item in mirror.items.items() if names_in(DOUBTS, key)[0] != witness), default=0)
