"""Finds machines that stay without their distribution's updates.

See ``argosy_core/rules/troubles/infrastructure/unpatched.py``.
"""

from __future__ import annotations

from collections import defaultdict

from actors.leader.updates.reboots import policy_of, round_of
from actors.pace import Pace
from argosy_core.rules.records import MACHINES, ORDERS, UPDATE_POLICY, DistributionState, MachineRecord, name_in
from argosy_core.rules.troubles.infrastructure import unpatched
from argosy_core.rules.troubles.infrastructure.unpatched import postponed
from argosy_core.rules.troubles.trouble import Trouble
from argosy_core.rules.updates import restarts
from argosy_core.rules.updates.backlog import late_at
from argosy_core.rules.updates.policy import DAY_S, Policy
from argosy_core.rules.updates.rounds import ROUND, RebootRound

from ..call import Call
from ..fleet_mirror import FleetMirror
from .failed_updates import quarantines_of


class UnpatchedMachines:
    """Follows the machines that have something to report, so that a survey need not read the others."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self.reset()

    def reset(self) -> None:
        """Read all machines at the next survey."""
        self._changed = dict.fromkeys(self._fleet.items(MACHINES))
        self._systems: dict[str, DistributionState] = {}
        self._package_dates: dict[str, int] = {}  # of the machines that boot the system image

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Note a machine whose record has changed."""
        if prefix == MACHINES:
            self._changed[key] = None

    @property
    def is_searching(self) -> bool:
        """Whether a host has yet to finish its first search, so that its earlier troubles may still exist."""
        return any(
            system.updates is None and not system.problem and self._fleet.is_alive(machine)
            for machine, system in self._systems.items()
        )

    async def find(self, call: Call) -> list[Trouble]:
        """Return old images, failing searches, skipped packages, outdated programs, and late machines."""
        pace = Pace(call.actor)
        await self._catch_up(pace)
        return self._of_images(call) + await self._of_updates(call, pace)

    def _of_images(self, call: Call) -> list[Trouble]:
        oldest = call.wall() - unpatched.IMAGE_DAYS_MAX * DAY_S
        old = [self._fleet.machine_name(machine) for machine, date in self._package_dates.items() if date < oldest]
        return [unpatched.old_packages(call.host.cluster, old)] if old else []

    async def _of_updates(self, call: Call, pace: Pace) -> list[Trouble]:
        current = round_of(self._fleet.items(ROUND).get(ROUND))
        if not self._systems and current.state != "running":
            return []
        policy = policy_of(await call.read(lambda store: store.live.get(UPDATE_POLICY), linearizable=False))
        if not policy.security_updates:
            return []
        return await self._of_late(call, current, policy, pace) + await self._of_machines(
            call.host.cluster, policy, pace
        )

    async def _of_late(self, call: Call, current: RebootRound, policy: Policy, pace: Pace) -> list[Trouble]:
        """Report the machines that are late, whatever the cause, unless another trouble names that."""
        fleet = self._fleet
        if current.failure or quarantines_of(fleet):
            return []
        oldest = [(float(system.missing_since), one) for one, system in self._systems.items() if system.missing_since]
        if current.left:  # A reboot may be all that it lacks.
            oldest.append((current.since, current.left[0]))
        missing: dict[str, str] = {}
        for since, machine in sorted(oldest):
            if call.wall() < late_at(max(since, current.delayed_until), policy):
                break
            if not fleet.is_alive(machine):
                continue  # Its loss is notified.
            name = fleet.machine_name(machine)
            orders = fleet.orders(machine)
            if not (orders.turn and orders.turn.skipped) and not postponed(name, orders, call.wall()):
                package = self._systems.get(machine, DistributionState()).oldest_missing
                what = f"lacked an update of {package}" if package else "been due"
                missing.setdefault(name, f"{name} has {what} for {(call.wall() - since) / DAY_S:.1f} days")
            await pace.count()
        return [unpatched.late(call.host.cluster, missing.values(), _progress(fleet, current))] if missing else []

    async def _catch_up(self, pace: Pace) -> None:
        while self._changed:
            machine = name_in(MACHINES, self._changed.popitem()[0])
            record = self._fleet.find(MachineRecord, MACHINES, machine)
            system = record.distribution if record is not None else None
            if system is not None and system.packages_date:
                self._package_dates[machine] = system.packages_date
            else:
                self._package_dates.pop(machine, None)
            if system is not None and _is_notable(system):
                self._systems[machine] = system
            else:
                self._systems.pop(machine, None)
            await pace.count()

    async def _of_machines(self, cluster: str, policy: Policy, pace: Pace) -> list[Trouble]:
        found = []
        problems = {}
        skipped = defaultdict[str, dict[str, str]](dict)
        for machine, system in list(self._systems.items()):
            name = self._fleet.machine_name(machine)
            if system.problem:
                problems[name] = system.problem
            for package, reason in system.skipped.items():
                skipped[package][name] = reason
            programs = restarts.essential(system.outdated)
            turn = self._fleet.orders(machine).turn
            if turn is not None and turn.skipped and (system.updates or system.needs_reboot or programs):
                found.append(unpatched.skipped_machine(name, turn.skipped))
            elif programs and (obstacle := restarts.obstacle(system, turn, policy)):
                found.append(unpatched.not_restarted(name, programs, obstacle))
            await pace.count(1 + len(system.skipped))
        if problems:
            found.append(unpatched.failing(cluster, problems))
        return found + [unpatched.skipped(package, reasons) for package, reasons in skipped.items()]


async def postponed_reboots(call: Call) -> list[Trouble]:
    """Return the automatic reboots that have waited too long for work."""
    fleet = call.fleet
    pace = Pace(call.actor)
    found = []
    for key in list(fleet.items(ORDERS)):
        machine = name_in(ORDERS, key)
        orders = fleet.orders(machine)
        if orders.request is not None and fleet.is_alive(machine):
            found.append(postponed(fleet.machine_name(machine), orders, call.wall()))
        await pace.count()
    return [trouble for trouble in found if trouble is not None]


def _is_notable(system: DistributionState) -> bool:
    is_unknown = system.is_managed and system.updates is None
    is_behind = bool(system.missing_since or system.updates or system.needs_reboot)
    return is_unknown or is_behind or bool(system.problem or system.skipped or restarts.essential(system.outdated))


def _progress(fleet: FleetMirror, current: RebootRound) -> str:
    """Say what a running round is waiting for."""
    if not current.left:
        return ""
    machine = current.left[0]
    stored = fleet.orders(machine).turn
    turn = current.present_turn({machine: stored} if stored is not None else {})
    if not fleet.is_alive(machine):
        reason = "is down"
    elif turn is not None:
        reason = turn.reason
    else:
        reason = "it waits for the canary" if current.canary else "another machine has not finished its turn"
    return f"the round is at {fleet.machine_name(machine)}: {reason}"
