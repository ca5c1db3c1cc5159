"""An actor that every host runs, and that acts only on the host of the Raft leader.

While its host leads it mirrors the keys that it decides from; one that stands by does so on every voter.  It decides
again only when its last decision is written, which the store refuses once the host's term is over.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Mapping
from functools import partial
from typing import Any, ClassVar

from brain import commands
from brain.commands import Compare, Operation
from brain.store import Item, StoreError
from kernel._aliases import keep_old_names
from kernel.actor import handles

from ..ports import Ports
from ..replica.messages import LeaderChanged, Propose, Query
from ..store_client import RETRY_S, Mirror, ReplicaMirror, StoreClient

#: Seconds to wait for a transaction.
WRITE_S = 5.0
#: Seconds between two looks at mirrors that are still starting when the host is elected.
STARTING_S = 0.02
#: Conditions, and the changes to make if they hold.
Transaction = tuple[list[Compare], list[Operation]]


class NotWritten(Exception):
    """The store did not answer a transaction, or the host is no longer the leader."""


class LeaderActor(StoreClient):
    """The base of actors that act only on the leader.  A subclass lists the prefixes to mirror, and gets callbacks."""

    #: prefixes that are mirrored while the host leads
    PREFIXES: ClassVar[tuple[bytes, ...]] = ()
    #: whether they are also mirrored while it does not, so that a new leader need not read them
    STANDS_BY: ClassVar[bool] = False
    is_dismantled = True

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(raft_ref)
        self._ports = ports
        self.active = False
        self.term = 0
        self._pictures: dict[bytes, Mirror | ReplicaMirror] = {}
        self._writing = False
        self._is_current = False  # the mirrors have, or will be read with, all that earlier leaders have committed

    def on_start(self) -> None:
        """Wait for leadership."""
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        if not self.STANDS_BY:
            self.drop_mirrors()
            self._pictures = {}
        self.active, self.term, self._writing = message.leading, message.term, False
        self._is_current = not self._pictures
        self.on_lead()
        if message.leading and not self._is_current:
            self.start_task(self._catch_up(message.term))
        if message.leading or self.STANDS_BY:
            for prefix in self.PREFIXES:
                self.follow(prefix, True)

    async def _catch_up(self, term: int) -> None:
        """A follower's mirrors lag: wait until they have everything that was committed before this term."""
        while self.active and self.term == term:
            if not all(picture.follows for picture in self._pictures.values()):  # its read may precede this term
                await self.sleep(STARTING_S)
                continue
            try:
                await self.ask(self.raft_ref, Query(lambda store: None, linearizable=True), WRITE_S + 1.0)
            except Exception:  # no quorum has confirmed the term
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
        """The host gained or lost leadership: discard the state of the previous term."""

    def on_current(self) -> None:
        """The host leads, and the mirrors that were kept on standby have caught up."""

    @abstractmethod
    def on_mirror_ready(self) -> None:
        """A mirror has read its whole range, for the first time or again."""

    @abstractmethod
    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """A mirrored key changed."""

    @property
    def is_mirrored(self) -> bool:
        """Whether all mirrors are complete, and follow the store."""
        return bool(self._pictures) and all(picture.follows for picture in self._pictures.values())

    @property
    def may_decide(self) -> bool:
        """Whether the host leads, all mirrors are complete and current, and no transaction is under way."""
        return self.active and self._is_current and not self._writing and self.is_mirrored

    def items(self, prefix: bytes) -> Mapping[bytes, Item]:
        """The stored items below a prefix."""
        return self._pictures[prefix].items if prefix in self._pictures else {}

    async def decide(self, compares: list[Compare], changes: list[Operation]) -> bool:
        """Write a transaction; False if its conditions did not hold.  Raises :class:`NotWritten`."""
        return await self.decide_all([(compares, changes)])

    async def decide_all(self, transactions: list[Transaction]) -> bool:
        """As :meth:`decide`, for independent transactions: they share a round trip to the quorum."""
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

        One that has timed out may still be in the log before it.  A decision that ignored it could place a unit twice.
        """
        while self.active and self.term == term:
            try:
                await self.change(commands.txn([], []), WRITE_S, term)
                return
            except StoreError:  # it was committed, too
                return
            except Exception:  # the disks of a quorum are still slow or full
                await self.sleep(RETRY_S)


keep_old_names(globals())
