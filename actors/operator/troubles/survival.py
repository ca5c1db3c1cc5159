"""Tells whether an application survives the loss of any one machine.

It judges voters, volumes and pinned units; and, unless the cluster is large, whether other machines have the capacity.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Literal

from msgspec import Struct

from fleet.apps.clones.records import CLONES
from fleet.apps.records import APPS, AppRecord
from fleet.cluster.stalls import STALLS
from fleet.records import UNITS, key_of, name_in
from fleet.scheduling.reserve import stranded
from fleet.storage.status import STATUS
from fleet.troubles.report import Check, Problem, some
from fleet.troubles.trouble import argosy

from ...leader.storage_ledger import mounters
from ...pace import Pace
from ...storage.access import status_of
from ..call import Call
from ..commands.app_records import contents
from ..commands.volumes import is_replicated
from ..fleet_mirror import FleetMirror
from ..fleet_view import view_of

#: With more units or machines, the loss of each machine is not played through.
_UNITS_MAX, _MACHINES_MAX = 1000, 100


class Survival(Struct, frozen=True):
    """The answer, and what keeps it from being yes."""

    answer: Literal["yes", "no", "unknown"] = "unknown"
    reasons: tuple[str, ...] = ()
    is_capacity_checked: bool = False


class _Ties:
    """What ties units to machines."""

    def __init__(self) -> None:
        self.local: set[str] = set()  # volumes
        self.chosen: set[str] = set()  # those of them that their files want to be local
        self.pinned: set[str] = set()  # units
        self.unjudged: set[str] = set()
        self.needs_storage = False

    def add(self, fleet: FleetMirror, unit: str) -> None:
        if (spec := fleet.stored_units().spec(unit)) is None:
            self.unjudged.add(unit)
            return
        replicated = {volume for volume in spec.volumes if is_replicated(fleet, volume)}
        self.needs_storage |= bool(replicated)
        self.local |= set(spec.volumes) - replicated
        self.chosen.update(one.volume for one in spec.volume_storage if one.kind == "local")
        if spec.is_global:
            self.chosen.update(spec.volumes)
        elif spec.on_volume_loss == "start-empty":
            self.chosen.update(spec.movable_volumes)
        if spec.machine_id:
            self.pinned.add(unit)
        elif spec.machine_metadata or spec.machine_rules:
            self.unjudged.add(unit)


async def _ties(call: Call, units: Iterable[str]) -> _Ties:
    """Of the instances without volumes, one stands for all that have its file."""
    ties, pace, seen = _Ties(), Pace(call.actor), set[tuple[str, str]]()
    for unit in units:
        if not unit.endswith(".service") or unit.endswith("@.service") or (record := call.fleet.unit(unit)) is None:
            continue
        if (file := (unit.partition("@")[0], record.hash)) not in seen or call.fleet.homes_of(unit):
            seen.add(file)
            ties.add(call.fleet, unit)
            await pace.spend(len(record.content))
    return ties


async def of_units(call: Call, units: Iterable[str], checks_capacity: bool = True) -> Survival:
    """The answer for the units of an application."""
    units = list(units)
    if call.fleet.is_outdated:
        return Survival("unknown", ("the cluster has no leader",))
    ties, voters = await _ties(call, units), list((await call.status()).voters)
    if reasons := tuple(_obstacles(call.fleet, ties, voters)):
        return Survival("no", reasons)
    is_small = len(call.fleet.items(UNITS)) <= _UNITS_MAX and len(call.fleet.machines()) <= _MACHINES_MAX
    if checks_capacity and is_small and (why := await _shortage(call, set(units))):
        return Survival("no", (why,), True)
    if ties.unjudged:
        return Survival("unknown", (f"check that a second machine meets the constraints of {some(ties.unjudged)}",))
    return Survival("yes", (), checks_capacity and is_small)


async def _shortage(call: Call, units: set[str]) -> str:
    """The first loss after which one of these units would run nowhere; empty if there is none."""
    async with view_of(call) as view:
        state, pace = view.state, Pace(call.actor)
        for machine in sorted({machine for unit in units for machine in state.where.get(unit, ())}):
            await pace.count(len(state.on[machine]) * len(state.machines))
            for unit, why in stranded(machine, units, state).items():
                return f"without {state.machines[machine].name}, no machine can run {unit}: {why}"
    return ""


def _obstacles(fleet: FleetMirror, ties: _Ties, voters: list[str]) -> Iterator[str]:
    voting = [one for one in voters if fleet.is_alive(one) and key_of(STALLS, one) not in fleet.items(STALLS)]
    if 2 * (len(voting) - 1) <= len(voters):
        yield "the cluster would lose its quorum if a voter failed"
    usable = {machine for machine in fleet.machines() if fleet.is_alive(machine) and not fleet.orders(machine).drain}
    if len(usable) < 2 <= sum(map(fleet.is_alive, fleet.machines())):
        yield "no second machine accepts units, because the others are drained"
    if ties.local:
        yield f"not replicated: {some(ties.local)}"
    if ties.pinned:
        yield f"pinned to a machine: {some(ties.pinned)}"
    if ties.needs_storage:
        if not (status := status_of(fleet.items(STATUS).get(STATUS))).survives_a_loss:
            yield f"the storage is not healthy: {status.reason}"
        if len(mounters(fleet.items)) < 2:
            yield "no second machine can mount replicated volumes"


async def unreplicated(call: Call) -> list[Problem]:
    """The applications with local volumes that have not opted out; for clusters with storage."""
    fleet, found = call.fleet, []
    for app in sorted(name_in(APPS, key) for key in fleet.items(APPS)):
        if (record := fleet.find(AppRecord, APPS, app)) is None or key_of(CLONES, app) in fleet.items(CLONES):
            continue
        stored, parts = fleet.stored_units(), contents(fleet, app, record.current).parts
        ties = await _ties(call, [unit for part in parts for unit in stored.all_instances(part) or [part]])
        if volumes := ties.local - ties.chosen:
            found.append(
                Problem(
                    check=Check.UNITS,
                    id=f"not-replicated/{app}",
                    summary=f"{app} does not survive the loss of a machine",
                    reason=f"not replicated: {some(volumes)}",
                    remedy="Declare each volume as local in the application's files, or replicate it",
                    fix=argosy("volume", "replicate", min(volumes)),
                    details=argosy("app", "status", app),
                )
            )
        await call.actor.sleep(0)
    return found
