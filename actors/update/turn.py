"""This machine's turn in a round of reboots or security updates: its facts, and the steps that only it has."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable
from typing import Any

from msgspec.structs import replace

from argosy_core.rules.records import Turn
from argosy_core.rules.records.machines import Quarantine
from argosy_core.rules.records.way_back import WayBack
from argosy_core.rules.updates import quarantines, restarts, versions
from argosy_core.rules.updates.distribution import Selection, is_disruptive
from argosy_core.rules.updates.fitness import fitness, regression
from argosy_core.rules.updates.policy import extra_probing_s
from argosy_core.rules.updates.rounds import INSTALL_S, RETURN_S, TESTED_MAX
from argosy_core.rules.updates.states import Facts
from argosy_core.rules.updates.turns import TurnFacts

from ..replica.messages import ReplicaError
from ..store_client import StoreClient
from .distribution import DistributionWatch
from .mirror import UpdateMirror

#: Seconds for which the result of a search is taken for what would be installed.
FRESH_S = 600.0


class OwnTurn:
    """A part of the updater, for the round ``number``."""

    def __init__(
        self,
        number: int,
        actor: StoreClient,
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
        self._fit_since = actor.now()
        self._selection = Selection({}, WayBack())
        self._selected_at = -math.inf
        self._selected_from: tuple[str, ...] | None = None

    @property
    def record(self) -> Turn:
        """The stored turn; raises :class:`ReplicaError` if another has replaced it."""
        turn = self._stored.orders()[0].turn
        if turn is None or turn.round != self.number:
            raise ReplicaError("failed", "this machine's turn was replaced")
        return turn

    @property
    def required_probes(self) -> tuple[str, ...]:
        """The probes that must pass again, once the turn has changed the machine."""
        turn = self.record
        return turn.before.probes if turn.before is not None and turn.has_changed_machine else ()

    def facts(self, facts: Facts) -> TurnFacts:
        """The current facts."""
        turn = self.record
        now = self._actor.now()
        problems, has_engine, units = self._stored.condition()
        judged = {} if turn.is_forced else {unit: works for unit, works in units.items() if unit not in turn.excused}
        worse = regression(turn.before, problems, has_engine, judged) if turn.before is not None else ""
        if worse or (facts.draining and not facts.drained_by_operator):
            self._fit_since = now
        is_fresh = self._selected_at > (now - FRESH_S if facts.token else -math.inf)
        has_searched = is_fresh and self._selected_from == turn.allowed
        has_rebooted = turn.boot_id not in ("", self._boot_id)
        needs_reboot = restarts.needs_reboot(self.watch.state, turn, self._stored.policy())
        selected = self._selection.versions
        system = replace(
            self.watch.state, needs_reboot=needs_reboot, updates=len(selected), is_disruptive=is_disruptive(selected)
        )
        return TurnFacts(turn, system, has_searched, has_rebooted, worse, now - self._fit_since)

    async def change(self, **fields: object) -> None:
        """Change fields of the stored turn."""
        await self._change_orders({"turn": replace(self.record, **fields)})

    async def begin(self, facts: Facts, probes: tuple[str, ...] = ()) -> None:
        """Record what works, to compare with it afterwards."""
        problems, has_engine, units = self._stored.condition()
        steady = units | dict.fromkeys(self._stored.troubled_units(facts.now), False)
        await self.change(before=replace(fitness(problems, has_engine, steady), probes=probes))

    async def search(self, _: Facts) -> None:
        """Look for updates, and select those that the leader allows."""
        await self.watch.search()
        allowed = self.record.allowed
        self._selection = await self.watch.select(allowed)
        self._selected_from = allowed
        self._selected_at = self._actor.now()

    async def install(self, facts: Facts) -> None:
        """Install the selected updates."""
        turn = self.record  # An interrupted attempt may have installed some.
        selected = versions.listed(self._selection.versions, versions.INSTALLED_MAX)
        await self.change(
            deadline=_deadline(facts, INSTALL_S),
            packages=tuple(dict.fromkeys(turn.packages + selected))[-TESTED_MAX:],
            way_back=self._selection.way_back.after(turn.way_back),
            has_stopped_units=facts.has_stopped_units,
        )
        failure = await self.watch.install()
        self._fit_since = self._actor.now()
        await self.change(is_installed=True, failure=failure)

    async def restart(self, facts: Facts) -> None:
        """Reload the ingress and restart Argosy, as needed.  The next host process continues the turn."""
        services = restarts.in_place(self.watch.state, self.record)
        deadline = max(self.record.deadline, _deadline(facts, RETURN_S))
        await self.change(is_installed=True, is_restarted=True, deadline=deadline)
        failure = await self.watch.restart(services)
        self._fit_since = self._actor.now()
        if failure:
            await self._actor.events_taken()
            await self.change(failure=failure)

    def rebooting(self, facts: Facts, limit_s: float) -> Turn:
        """Return the record of a machine that reboots now, and must be healthy again within the limit."""
        deadline = round(facts.now + limit_s, 3)
        return replace(
            self.record, boot_id=self._boot_id, deadline=deadline, has_stopped_units=facts.has_stopped_units, failing=()
        )

    def blame(self) -> Quarantine:
        """Return a quarantine that names what this turn has done, and what would have to pass for it to end."""
        turn = self.record
        return Quarantine(
            update=quarantines.update_of(turn),
            reason="",
            way_back=turn.way_back,
            fingerprint=turn.fingerprint,
            required=self.required_probes,
        )

    async def fail(self, quarantine: Quarantine) -> None:
        """End the probes, halt the round and keep units away, all in one write."""
        turn = self.record
        assert turn.before is not None
        before = replace(turn.before, probes=())
        failed = replace(turn, failure=turn.failure or quarantine.reason, before=before, failing=())
        await self._change_orders({"turn": failed, "quarantine": quarantine})


def _deadline(facts: Facts, step_s: float) -> float:
    """Return when a step, and the drain and the probes that may follow it, must be over."""
    return round(facts.now + step_s + facts.drain_limit + extra_probing_s(facts.trial_limit, facts.commit_after), 3)
