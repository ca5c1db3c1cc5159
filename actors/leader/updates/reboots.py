"""Gives machines their turns in a round of reboots or security updates.

``argosy_core/rules/updates/rounds.py`` decides.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress

from msgspec.structs import replace

from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    ORDERS,
    UPDATE_POLICY,
    MachineRecord,
    Orders,
    Turn,
    key_of,
    name_in,
)
from argosy_core.rules.updates import quarantines, rounds
from argosy_core.rules.updates.order import canary_first
from argosy_core.rules.updates.policy import Policy
from argosy_core.rules.updates.rounds import ROUND, Cluster, RebootRound
from argosy_core.rules.updates.soak import ServiceSighting
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.defects import report_if_defect

from ...images.messages import UNAVAILABLE
from ...operator.verbs.machine import REBOOT_OUTAGE_HERE
from ..leader_actor import LeaderActor, Round
from ..scheduling.inventory import orders
from ..scheduling.running_work import InterruptedWork
from .canaries import CanaryServices
from .standings import ask_standings

logger = logging.getLogger("argosy.leader")

#: Seconds between two looks at the deadlines.
LOOK_S = 15.0
#: Seconds for which a new round waits for machines that have yet to put their updates under Argosy's control.
_ENROLL_S = 60.0
#: Seconds to wait for the list of what a reboot would stop.
_OUTAGE_S = 60.0
#: Seconds for which a machine waits for work before it lets another go first, and how many of those are examined.
_WORK_S = 30.0
_SUBSTITUTES_MAX = 20
_SCHEDULER_S = 5.0


def round_of(item: Item | None) -> RebootRound:
    """The stored round."""
    return RebootRound.load(item.value) if item is not None else RebootRound()


def policy_of(item: Item | None) -> Policy:
    """The stored policy."""
    return Policy.load(item.value) if item is not None else Policy()


def cluster_of(items: Callable[[bytes], Mapping[bytes, Item]], policy: Policy, now: float) -> Cluster:
    """What a round depends on, from the items below each prefix."""
    machines = {name_in(MACHINES, key): MachineRecord.load(item.value) for key, item in items(MACHINES).items()}
    stored = {name_in(ORDERS, key): orders(item) for key, item in items(ORDERS).items()}
    return Cluster(
        machines=machines,
        alive={name_in(ALIVE, key) for key in items(ALIVE)},
        turns={machine: order.turn for machine, order in stored.items() if order.turn},
        policy=policy,
        now=now,
        quarantined=[machine for machine, order in stored.items() if order.quarantine and machine in machines],
        waiting=[machine for machine, order in stored.items() if _has_waited(order, now)],
        revision=max((item.mod for item in items(ORDERS).values()), default=0),
    )


def _has_waited(order: Orders, now: float) -> bool:
    if order.request is None or order.clearance is None or order.drain is not None:
        return False
    return bool(order.clearance.work) and now >= order.request.since + _WORK_S


class Reboots(LeaderActor):
    """Idle until the first round, or until security updates are enabled."""

    PREFIXES = (ROUND, UPDATE_POLICY)
    WHILE_BUSY = (MACHINES, ALIVE, ORDERS)
    gather_s = 1.0
    _due_since: float | None = None

    @property
    def is_busy(self) -> bool:
        """Whether there may be turns to give or to cancel."""
        current = round_of(self.items(ROUND).get(ROUND))
        return bool(current.left) or current.is_canceled or self._policy().security_updates

    def _policy(self) -> Policy:
        return policy_of(self.items(UPDATE_POLICY).get(UPDATE_POLICY))

    async def reconcile(self) -> Round:
        """Take one step of the round."""
        if not self.is_busy:
            return Round()
        cluster = self._cluster()
        substitute = await self._first_without_work(round_of(self.items(ROUND).get(ROUND)), cluster)
        if substitute is not None:
            cluster = self._cluster()
        item = self.items(ROUND).get(ROUND)
        if round_of(item).canary:
            services = await self._canary_services(round_of(item))
            cluster = self._cluster()._replace(services=services)
        current = round_of(item)
        if substitute and substitute in rounds.substitutes(current, cluster):
            following, turns = rounds.give_way(current, substitute, cluster)
        else:
            following, turns = rounds.advance(current, cluster)
        if current.left or not following.left:
            self._due_since = None
        elif self._awaits_machines(cluster):
            return Round(again_s=LOOK_S)
        if following == current and not turns:
            return Round(again_s=LOOK_S)
        for machine, turn in turns.items():
            if turn.installs and not turn.is_canceled and not turn.reason:  # It is new.
                turns[machine] = await self._with_outage(machine, turn)
        if following.number != current.number and not following.has_canary:
            standings = await ask_standings(self)
            if not standings:
                return Round(again_s=self.gather_s)
            following = replace(following, left=tuple(canary_first(following.left, standings)))
        guards = [commands.modified_at(ROUND, item.mod if item is not None else 0)]
        changes = [commands.put(ROUND, following.dump())]
        fields: dict[str, dict[str, object]] = {machine: {"turn": turn} for machine, turn in turns.items()}
        if following.failure and not current.failure:
            for machine, quarantine in quarantines.after_halt(following, cluster).items():
                fields[machine] = {"quarantine": quarantine}
        for machine, changed in fields.items():
            stored = self.items(ORDERS).get(key := key_of(ORDERS, machine))
            guards.append(commands.modified_at(key, stored.mod if stored is not None else 0))
            changes.append(commands.put(key, replace(orders(stored), **changed).dump()))
        return Round([(guards, changes)])

    def _cluster(self) -> Cluster:
        return cluster_of(self.items, self._policy(), self._ports.clock.wall())

    async def _first_without_work(self, current: RebootRound, cluster: Cluster) -> str | None:
        """Return a substitute that would not have to wait itself. It is None if there was nobody to ask about."""
        substitutes = rounds.substitutes(current, cluster)
        scheduler = self.system.find("scheduler")
        if not substitutes or scheduler is None:
            return None
        with suppress(*UNAVAILABLE):
            for machine in substitutes[:_SUBSTITUTES_MAX]:
                if await self.ask(scheduler, InterruptedWork(machine, is_automatic=True), _SCHEDULER_S) == []:
                    return machine
        return ""

    async def _canary_services(self, current: RebootRound) -> dict[str, ServiceSighting] | None:
        if (scheduler := self.system.find("scheduler")) is None:
            return None
        try:
            found: dict[str, ServiceSighting] | None = await self.ask(scheduler, CanaryServices(current), _SCHEDULER_S)
        except UNAVAILABLE:
            return None
        return found

    def _awaits_machines(self, cluster: Cluster) -> bool:
        """Just after updates are enabled, a round would leave out the slower machines, and so have no second test."""
        if self._due_since is None:
            self._due_since = self.now()
        systems = (record.distribution for machine, record in cluster.machines.items() if machine in cluster.alive)
        is_incomplete = any(system is not None and not (system.is_managed or system.is_image) for system in systems)
        return is_incomplete and self.now() < self._due_since + _ENROLL_S

    async def _with_outage(self, machine: str, turn: Turn) -> Turn:
        """Tell a machine what its reboot would stop.  If that is unknown, replaced files wait for a later round."""
        query = REBOOT_OUTAGE_HERE.query(machine)
        try:
            return replace(
                turn, outage=query.read(await self.ask(self.system.find("control"), query.command, _OUTAGE_S))
            )
        except Exception as error:  # The control actor is starting, or the machine has been removed.
            report_if_defect(error)
            logger.warning("the services that cannot leave %s are not known: %r", machine, error)
            return turn
