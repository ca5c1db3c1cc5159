"""A standby's host saves the order to take over, restarts, and carries it out before it opens its store.

A running standby cannot write to its store, and its actors, ports and links all know the cluster's ID, which a takeover
changes. Saving the new ID is the step that decides: before it the host is still a standby, and after it any start
finishes the work. The start probes the other machines again, and drops an old order, because a power cut may have come
in between.
"""

from __future__ import annotations

import asyncio
import logging
import math
import shutil
import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from pathlib import Path

from actors.standby.first_writes import first_writes
from argosy.drivers.storage.disk import RESERVE_BYTES
from argosy_core.rules.cluster.lineage import LostMachine
from argosy_core.rules.standby.orders import VALID_S, Order, Orders, still_answering
from argosy_core.rules.wording import format_size
from argosy_core.store import commands
from argosy_core.store.store import Store
from kernel.defects import report_if_defect
from kernel.errors import Failed
from kernel.util import presence
from kernel.util.atomic_file import sync_directory
from transport import tls

from ..membership import HostError, Membership
from . import probes
from .store import finish_start_over
lazy from .survivor import Survivor

logger = logging.getLogger("argosy.host")

ORDER_FILE = "takeover.json"
#: Seconds for which a probe without an answer saves the order another one. The start probes in any case.
_SILENCE_S = 10.0
#: Seconds between the acceptance of an order and the restart, in which the answer leaves.
_ANSWER_S = 0.1


class HostOrders(Orders):
    """The port of a running host. ``restart`` ends the process, and starts the next one."""

    def __init__(self, folder: Path, membership: Membership, restart: Callable[[], None], dropped: str) -> None:
        self.is_pending = False
        self.dropped = dropped
        self._folder = folder
        self._membership = membership
        self._restart = restart
        self._loop = asyncio.get_running_loop()
        self._silent_at = -math.inf
        self._placing = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()

    def probe(self, others: Sequence[LostMachine], done: Callable[[list[str] | None, Exception | None], None]) -> None:
        """Probe on a thread."""
        self._run(self._answering(others), done)

    def place(
        self,
        order: Order,
        others: Sequence[LostMachine],
        store_bytes: int,
        done: Callable[[None, Exception | None], None],
    ) -> None:
        """Check and save on a thread, one order at a time."""
        self._run(self._place(order, others, store_bytes), done)

    def _run[T](self, work: Coroutine[None, None, T], done: Callable[[T | None, Exception | None], None]) -> None:
        async def run() -> None:
            try:
                done(await work, None)
            except Exception as error:
                done(None, error)

        task = self._loop.create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _answering(self, others: Sequence[LostMachine]) -> list[str]:
        names = await asyncio.to_thread(_probe, self._folder, self._membership, others)
        self._silent_at = -math.inf if names else time.monotonic()
        return names

    async def _place(self, order: Order, others: Sequence[LostMachine], store_bytes: int) -> None:
        async with self._placing:
            if self.is_pending:
                raise Failed("a takeover was ordered a moment ago; repeat the command to follow it")
            if time.monotonic() > self._silent_at + _SILENCE_S and (names := await self._answering(others)):
                raise Failed(still_answering(names, order.standby))
            await asyncio.to_thread(self._save, order, store_bytes)
            self.is_pending = True
        logger.warning("%s has ordered the takeover from %s: restarting", order.takeover.who, order.takeover.first)
        self._loop.call_later(_ANSWER_S, self._restart)

    def _save(self, order: Order, store_bytes: int) -> None:
        """The recovery writes a snapshot beside the old state, and the new leader needs room for its log."""
        needed = store_bytes + RESERVE_BYTES
        try:
            if (free := shutil.disk_usage(self._folder).free) < needed:
                raise Failed(
                    f"{order.standby} has {format_size(free)} free in {self._folder}, and needs {format_size(needed)} "
                    "to recover its store; free some space there, and repeat the command"
                )
            tls.write_private(self._folder / ORDER_FILE, order.dump())
            sync_directory(self._folder)
        except OSError as error:
            _discard(self._folder)
            raise Failed(f"{order.standby} cannot save the order in {self._folder}: {error.strerror}") from None


def _probe(folder: Path, membership: Membership, others: Sequence[LostMachine]) -> list[str]:
    return probes.answering(others, tls.client_context(folder / "identity") if membership.secure else None)


def carry_out_order(folder: Path, membership: Membership) -> str:
    """Take over if a locked data directory has an order, and return why that was not done.

    The saved membership changes with it. After a failure, the host starts as the standby that it was.
    """
    finish_start_over(folder, membership)
    if not presence.exists(folder / ORDER_FILE):
        return ""
    dropped = ""
    try:
        _take_over(folder, membership, _read_order(folder))
    except (HostError, OSError, tls.IdentityError) as error:
        dropped = str(error)
    except Exception as error:  # A standby that runs is worth more than a host that crashes at each start.
        report_if_defect(error)
        dropped = f"the recovery of the store has failed: {error!r}"
    now = Membership.load(folder) or membership
    finish_start_over(folder, now)
    _discard(folder)
    if dropped and now.cluster == membership.cluster:
        logger.error("the order to take over was dropped: %s", dropped)
        return dropped
    return ""


def _read_order(folder: Path) -> Order:
    try:
        return Order.load((folder / ORDER_FILE).read_bytes())
    except ValueError as error:
        raise HostError(f"{folder / ORDER_FILE} is damaged: {error}") from None


def _take_over(folder: Path, membership: Membership, order: Order) -> None:
    takeover = order.takeover
    if order.cluster != membership.cluster:  # It was carried out before a crash.
        return
    if abs(time.time() - takeover.ordered_at) > VALID_S:
        raise HostError(f"{order.standby} did not start within {VALID_S / 60:.0f} minutes of the order")
    survivor = Survivor(folder, order.standby, asks_members=False)
    if survivor.predecessor != takeover.first:
        raise HostError(f"{order.standby} is no longer the standby of {takeover.first}")
    if names := _probe(folder, membership, survivor.others):
        raise HostError(still_answering(names, order.standby))

    def writes(store: Store) -> list[commands.Operation]:
        return [*first_writes(store, takeover), commands.put(order.audit_key.encode(), order.audit.dump())]

    recovered = survivor.recover(is_confirmed=True, writes=writes)
    logger.warning("this host has taken over from %s; the old state is in %s", takeover.first, recovered.aside)


def _discard(folder: Path) -> None:
    with suppress(OSError):  # An order that stays will expire.
        (folder / ORDER_FILE).unlink(missing_ok=True)
        sync_directory(folder)
