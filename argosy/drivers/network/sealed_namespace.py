"""Loads the firewall of a sealed network namespace, keeps its peers up to date, and reports what it refuses."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from argosy_core.rules.network import seal
from argosy_core.rules.network.port import NetworkError

from .packet_log import PacketReader, subscribe
from .programs import run_program

logger = logging.getLogger("argosy.network")

#: Seconds before a failed update is repeated, and for which a refused address may still turn out to be a peer.
_RETRY_S = 1.0
_SETTLE_S = 2.0


class SealedNamespace:
    """One namespace, served by a thread that stays inside it.  ``note`` gets a line for each refused destination."""

    def __init__(self, address: str, note: Callable[[str], None]) -> None:
        self.address = address
        self._note = note
        self._loop = asyncio.get_running_loop()
        self._thread = ThreadPoolExecutor(1, "argosy-seal")
        self._is_closed = False
        self._reader: PacketReader | None = None
        self._updating: asyncio.Task[None] | None = None
        self._wanted: frozenset[str] | None = None  # None until the host has read the networks
        self._loaded: frozenset[str] | None = None
        self._ever_allowed: set[str] = set()
        self._seen: set[seal.Refusal] = set()
        self._pending: dict[seal.Refusal, asyncio.TimerHandle] = {}

    async def open(self, enter: Callable[[], bool], rules: str) -> None:
        """``enter`` moves the calling thread into the namespace.  Raises ``OSError`` unless the rules are in force."""
        if not await self._inside(enter):
            raise OSError("it cannot be sealed: its host must run as root, on the same machine as Docker")
        try:
            await self._load(rules)
        except NetworkError as error:
            raise OSError(f"it cannot be sealed: {error}") from None
        log = await self._inside(partial(subscribe, seal.LOG_GROUP, seal.LOGGED_BYTES))
        if self._is_closed:
            log.close()
            return
        self._reader = PacketReader(log, self._on_packet)
        self.allow(self._wanted)

    def allow(self, peers: frozenset[str] | None) -> None:
        """Replace the addresses that the namespace may reach."""
        self._wanted = peers
        self._ever_allowed.update(peers or ())
        if self._reader is not None and self._updating is None and peers != self._loaded:
            self._updating = self._loop.create_task(self._update())

    def close(self) -> None:
        """Report the remaining refusals and leave the namespace.  Its rules stay."""
        self._is_closed = True
        for refusal in list(self._pending):
            self._report(refusal)
        if self._reader is not None:
            self._reader.close()
        if self._updating is not None:
            self._updating.cancel()
        self._reader = self._updating = None
        self._thread.shutdown(wait=False, cancel_futures=True)

    def _inside[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        if self._is_closed:
            raise OSError("its container has ended")
        return self._loop.run_in_executor(self._thread, work)

    async def _load(self, rules: str = "") -> None:
        wanted = self._wanted
        script = rules + (seal.peer_changes(self._loaded, wanted) if wanted is not None else "")
        self._loaded = None  # After an error, all peers are replaced.
        await self._inside(partial(run_program, ("nft", "-f", "-"), script))
        self._loaded = wanted

    async def _update(self) -> None:
        while self._wanted != self._loaded:
            try:
                await self._load()
            except NetworkError as error:
                logger.warning("the peers of the sealed container %s cannot be updated: %s", self.address, error)
                await asyncio.sleep(_RETRY_S)
        self._updating = None

    def _on_packet(self, packet: bytes) -> None:
        refusal = seal.refusal_of(packet, self.address)
        if refusal is None or refusal in self._seen or len(self._seen) >= seal.REFUSALS_MAX:
            return
        self._seen.add(refusal)
        self._pending[refusal] = self._loop.call_later(_SETTLE_S if refusal.address else 0, self._report, refusal)
        if len(self._seen) == seal.REFUSALS_MAX:
            self._note(f"the seal reports only the first {seal.REFUSALS_MAX} destinations that it refuses")

    def _report(self, refusal: seal.Refusal) -> None:
        self._pending.pop(refusal).cancel()
        if refusal.address not in self._ever_allowed:
            self._note(seal.REFUSED + refusal.text)
