"""An actor that every host runs, and that acts only on the host of the Raft leader.

While its host leads it mirrors the keys that it decides from.  It decides again only when its last
decision is written, which the store refuses once the host's term is over.
"""

from __future__ import annotations

from abc import abstractmethod
from typing import Any, ClassVar

from brain import commands
from brain.commands import Compare, Operation
from brain.store import Item
from kernel.actor import handles

from ..ports import Ports
from ..replica.messages import LeaderChanged, Propose
from ..store_client import Mirror, StoreClient

#: Seconds to wait for a transaction.
WRITE_S = 5.0
#: Conditions, and the changes to make if they hold.
Transaction = tuple[list[Compare], list[Operation]]


class NotWritten(Exception):
    """The store did not answer a transaction, or the host is no longer the leader."""


class LeaderActor(StoreClient):
    """The base of actors that act only on the leader.  A subclass lists the prefixes to mirror, and gets callbacks."""

    #: prefixes that are mirrored while the host leads
    PREFIXES: ClassVar[tuple[bytes, ...]] = ()

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(raft_ref)
        self._ports = ports
        self.active = False
        self.term = 0
        self._pictures: dict[bytes, Mirror] = {}
        self._writing = False

    def on_start(self) -> None:
        """Wait for leadership."""
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        self.drop_mirrors()
        self._pictures = {}
        self.active, self.term, self._writing = message.leading, message.term, False
        self.on_lead()
        if message.leading:
            for prefix in self.PREFIXES:
                self.follow(prefix, True)

    def follow(self, prefix: bytes, is_needed: bool) -> None:
        """Start or stop mirroring a prefix.

        :attr:`may_decide` is false until a new mirror is complete; then :meth:`on_mirror_ready` is called.
        """
        if is_needed and prefix not in self._pictures:
            self._pictures[prefix] = self.mirror(prefix, lambda items: self.on_mirror_ready(), self.on_change)
        elif not is_needed and prefix in self._pictures:
            self.drop_mirror(self._pictures.pop(prefix))

    def on_lead(self) -> None:
        """The host gained or lost leadership: discard the state of the previous term."""

    @abstractmethod
    def on_mirror_ready(self) -> None:
        """A mirror has read its whole range, for the first time or again."""

    @abstractmethod
    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """A mirrored key changed."""

    @property
    def may_decide(self) -> bool:
        """Whether the host leads, all mirrors are complete, and no transaction is under way."""
        ready = bool(self._pictures) and all(picture.ready for picture in self._pictures.values())
        return self.active and not self._writing and ready

    def items(self, prefix: bytes) -> dict[bytes, Item]:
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
        await self.events_taken()  # the next decision must see these changes
        if term != self.term:
            raise NotWritten("this host's term as leader is over")
        self._writing = False
        for result in results:
            if isinstance(result, BaseException):
                raise NotWritten(str(result))
        return all(result["succeeded"] for result in results)
