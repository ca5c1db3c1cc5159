"""A leader actor runs on every voter, but acts only on the host of the Raft leader.

While its host leads, it mirrors the keys that it decides from. One that *stands by* mirrors them on every voter. It
decides again only when its last decision is written, and the store refuses a decision once the host's term is over.

In its control loop, a change calls ``wake``, which schedules a round. ``reconcile`` returns the round's transactions
and when the next is due. Rounds never overlap, and one that has written, or failed to, is followed by another.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, ClassVar, NamedTuple

from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item, StoreError
from kernel.actor import Timer, handles
from kernel.defects import report_if_defect
from kernel.errors import ExpectedError

from ..ports import Ports
from ..replica.messages import LeaderChanged, Propose, Query
from ..store_client import RETRY_S, Mirror, ReplicaMirror, StoreClient

logger = logging.getLogger("argosy.leader")

#: Seconds before a round is repeated that could not decide, or whose transactions were not written.
REPEAT_S = 0.5
#: Seconds to wait for a transaction.
WRITE_S = 5.0
#: Seconds between two looks at mirrors that are still starting when the host is elected.
STARTING_S = 0.02
#: Conditions, and the changes to make if they hold.
Transaction = tuple[list[Compare], list[Operation]]


class NotWritten(ExpectedError):
    """The store did not answer a transaction, or the host is no longer the leader."""


class Round(NamedTuple):
    """This holds what one round of the control loop has decided."""

    transactions: Sequence[Transaction] = ()  # each succeeds or fails by itself
    again_s: float = math.inf  # the next round is due after so many seconds, even if nothing changes


class LeaderActor(StoreClient):
    """Actors that act only on the leader derive from this class, list the prefixes to mirror, and reconcile."""

    #: prefixes that are mirrored while the host leads
    PREFIXES: ClassVar[tuple[bytes, ...]] = ()
    #: whether they are also mirrored while it does not, so that a new leader need not read them
    STANDS_BY: ClassVar[bool] = False
    #: further prefixes, which are mirrored only while :attr:`is_busy`
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = ()
    #: whether those are then kept until the term ends, so that the next operation need not read them again
    _KEEPS_MIRRORS: ClassVar[bool] = False
    #: seconds between two calls of :meth:`observe` while :attr:`is_busy`; 0 for none
    OBSERVE_S: ClassVar[float] = 0.0
    #: seconds for which changes are collected before a round
    gather_s = 0.0
    is_dismantled = True

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(raft_ref)
        self._ports = ports
        self.active = False
        self.term = 0
        self._pictures: dict[bytes, Mirror | ReplicaMirror] = {}
        self._writing = False
        self._is_current = False  # the mirrors have, or will be read with, all that earlier leaders have committed
        self._round_timer: Timer | None = None
        self._round_at = math.inf
        self._is_reconciling = self._is_observing = False

    def on_start(self) -> None:
        """Wait for leadership."""
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        if not self.STANDS_BY:
            self.drop_mirrors()
            self._pictures = {}
        self.active = message.leading
        self.term = message.term
        self._writing = False
        self._is_current = not self._pictures
        self.on_lead()
        if message.leading and not self._is_current:
            self.start_task(self._catch_up(message.term))
        if message.leading or self.STANDS_BY:
            for prefix in self.PREFIXES:
                self.follow(prefix, True)

    async def _catch_up(self, term: int) -> None:
        """Wait until the mirrors, which lag on a follower, have everything that was committed before this term."""
        while self.active and self.term == term:
            if not all(picture.follows for picture in self._pictures.values()):  # its read may precede this term
                await self.sleep(STARTING_S)
                continue
            try:
                await self.ask(self.raft_ref, Query(lambda store: None, linearizable=True), WRITE_S + 1.0)
            except Exception as error:  # no quorum has confirmed the term
                report_if_defect(error)
                await self.sleep(RETRY_S)
                continue
            await self.events_taken()
            if self.active and self.term == term:
                self._is_current = True
                self.on_current()
            return

    def follow(self, prefix: bytes, is_needed: bool) -> None:
        """Start or stop mirroring a prefix.

        :attr:`may_decide` is false until a new mirror is complete; then :meth:`on_mirror_ready` is called.
        """
        if is_needed and prefix not in self._pictures:
            self._pictures[prefix] = self.mirror_fleet(prefix, partial(self._on_read, prefix), self.on_change)
        elif not is_needed and prefix in self._pictures:
            self.drop_mirror(self._pictures.pop(prefix))

    def _on_read(self, prefix: bytes, items: Mapping[bytes, Item]) -> None:
        self.on_mirror_ready()

    def on_lead(self) -> None:
        """Discard the state of the previous term. This is called whenever the leader or the term changes."""

    def on_current(self) -> None:
        """Schedule a round, now that the host leads and the mirrors that were kept on standby have caught up."""
        self.wake()

    def on_mirror_ready(self) -> None:
        """Schedule a round, because a mirror has read its whole range, for the first time or again."""
        self.wake()

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Schedule a round, because a mirrored key has changed."""
        self.wake()

    # -- the control loop --------------------------------------------------------------------------

    @property
    def is_busy(self) -> bool:
        """Return whether :attr:`WHILE_BUSY` and :meth:`observe` are needed. This is checked before each round."""
        return True

    async def reconcile(self) -> Round:
        """Return the decisions of one round, made from the mirrors. This is called only while :attr:`may_decide`."""
        return Round()

    async def observe(self) -> None:
        """Ask for facts that are not in the store.  Rounds do not wait for the answer."""

    def on_not_written(self) -> None:
        """Handle a round of which a transaction was refused, or has an unknown outcome."""

    def wake(self, seconds: float = 0.0) -> None:
        """Schedule a round after this delay, or after :attr:`gather_s` if that is longer, unless one is due sooner."""
        at = self.now() + max(seconds, self.gather_s)
        if at < self._round_at:
            self._round_at = at
            self._set_round_timer()

    def _set_round_timer(self) -> None:
        if self._round_timer is not None:
            self._round_timer.cancel()
        if not self._is_reconciling and self._round_at < math.inf:
            self._round_timer = self.after(max(self._round_at - self.now(), 0.0), self._run_round)

    async def _run_round(self) -> None:
        self._round_at = math.inf
        self._is_reconciling = True
        is_busy = bool(self._pictures) and self.is_busy
        for prefix in self.WHILE_BUSY:
            self.follow(prefix, is_busy or (self._KEEPS_MIRRORS and prefix in self._pictures))
        if is_busy and self.OBSERVE_S and not self._is_observing:
            self._is_observing = True
            self.start_task(self._keep_observing())
        if self.active:
            self.wake(await self._reconcile_and_write() if self.may_decide else REPEAT_S)
        self._is_reconciling = False
        self._set_round_timer()

    async def _reconcile_and_write(self) -> float:
        """Decide one round and write its transactions. Return the seconds until the next round."""
        term = self.term
        try:
            transactions, again_s = await self.reconcile()
            if not transactions:
                return again_s
            if self.active and self.term == term and await self.decide_all(list(transactions)):
                return 0.0
        except NotWritten as error:
            logger.info("%s: a decision was not written: %s", type(self).__name__, error)
        self.on_not_written()
        return REPEAT_S

    async def _keep_observing(self) -> None:
        await self.sleep(self.OBSERVE_S)
        while self.active and self.is_busy:
            await self.observe()
            await self.until_next_poll(self.OBSERVE_S)
        self._is_observing = False

    # -- reading and writing -----------------------------------------------------------------------

    @property
    def is_mirrored(self) -> bool:
        """Return whether all mirrors are complete, and follow the store."""
        return bool(self._pictures) and all(picture.follows for picture in self._pictures.values())

    @property
    def may_decide(self) -> bool:
        """Return whether the host leads, all mirrors are complete and current, and no transaction is under way."""
        return self.active and self._is_current and not self._writing and self.is_mirrored

    def items(self, prefix: bytes) -> Mapping[bytes, Item]:
        """Return the mirrored items below a prefix, which are none if the prefix is not mirrored."""
        return self._pictures[prefix].items if prefix in self._pictures else {}

    async def decide(self, compares: list[Compare], changes: list[Operation]) -> bool:
        """Write a transaction, and return whether its conditions held. Other failures raise :class:`NotWritten`."""
        return await self.decide_all([(compares, changes)])

    async def decide_all(self, transactions: list[Transaction]) -> bool:
        """Write independent transactions as :meth:`decide` does, in one round trip to the quorum."""
        self._writing = True
        term = self.term
        proposals = [Propose(commands.txn(compares, changes), WRITE_S, term) for compares, changes in transactions]
        results = await self.ask_all([(self.raft_ref, proposal) for proposal in proposals], WRITE_S + 1.0)
        if any(isinstance(result, BaseException) and not isinstance(result, StoreError) for result in results):
            await self._await_log(term)
        await self.events_taken()  # the next decision must see these changes
        if term != self.term:
            raise NotWritten("this host's term as leader is over")
        self._writing = False
        for result in results:
            if isinstance(result, BaseException):
                raise NotWritten(str(result))
        return all(result["succeeded"] for result in results)

    async def _await_log(self, term: int) -> None:
        """Wait until an empty transaction is committed, or the term is over.

        A transaction that has timed out may still be in the log. A decision that ignored it could place a unit twice.
        """
        while self.active and self.term == term:
            try:
                await self.change(commands.txn([], []), WRITE_S, term)
                return
            except StoreError:  # it was committed, too
                return
            except Exception as error:  # the disks of a quorum are still slow or full
                report_if_defect(error)
                await self.sleep(RETRY_S)
