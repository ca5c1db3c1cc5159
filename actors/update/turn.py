"""This machine's turn in a round of reboots or security updates: its facts, and the steps that only it has."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec.structs import replace

from fleet.records import Turn
from fleet.updates.fitness import fitness, regression
from fleet.updates.rounds import INSTALL_S
from fleet.updates.states import Facts
from fleet.updates.turns import TurnFacts
from kernel.turns import Turns

from ..replica.messages import ReplicaError
from .distribution import DistributionWatch
from .mirror import UpdateMirror

#: Seconds for which the result of a search is taken for what would be installed.
FRESH_S = 600.0


class OwnTurn:
    """A part of the updater, for the round ``number``."""

    def __init__(
        self,
        number: int,
        actor: Turns,
        stored: UpdateMirror,
        watch: DistributionWatch,
        boot_id: str,
        change_orders: Callable[[dict[str, Any]], Awaitable[None]],
    ) -> None:
        self.number = number
        self.watch = watch
        self._actor = actor
        self._stored = stored
        self._boot_id = boot_id
        self._change_orders = change_orders
        self._began = self._fit_since = actor.now()

    @property
    def record(self) -> Turn:
        """The stored turn; raises :class:`ReplicaError` if another has replaced it."""
        turn = self._stored.orders()[0].turn
        if turn is None or turn.round != self.number:
            raise ReplicaError("failed", "this machine's turn was replaced")
        return turn

    def facts(self, facts: Facts) -> TurnFacts:
        """The current facts."""
        turn, now = self.record, self._actor.now()
        worse = regression(turn.before, *self._stored.condition()) if turn.before is not None else ""
        if worse or (facts.draining and not facts.drained_by_operator):
            self._fit_since = now
        has_searched = self.watch.searched_at >= (now - FRESH_S if facts.token else self._began)
        has_rebooted = turn.boot_id not in ("", self._boot_id)
        return TurnFacts(turn, self.watch.state, has_searched, has_rebooted, worse, now - self._fit_since)

    async def change(self, **fields: object) -> None:
        """Change fields of the stored turn."""
        await self._change_orders({"turn": replace(self.record, **fields)})

    async def begin(self, facts: Facts) -> None:
        """Record what works, to compare with it afterwards."""
        await self.change(before=fitness(*self._stored.condition()))

    async def install(self, facts: Facts) -> None:
        """Install the updates."""
        await self.change(deadline=round(facts.now + INSTALL_S + facts.drain_limit, 3))
        failure = await self.watch.install()
        self._fit_since = self._actor.now()
        await self.change(is_installed=True, failure=failure)
