"""The trouble of a halted round, which lasts until the machines that its update has harmed are back."""

from __future__ import annotations

from msgspec.structs import replace

from actors.leader.updates.reboots import round_of
from argosy_core.rules.records import MACHINES, ORDERS, key_of, name_in
from argosy_core.rules.records.machines import Quarantine
from argosy_core.rules.records.way_back import WayBack
from argosy_core.rules.troubles.infrastructure import distributions, unpatched
from argosy_core.rules.troubles.report import some
from argosy_core.rules.troubles.trouble import Trouble, argosy, id_of
from argosy_core.rules.updates.quarantines import update_of
from argosy_core.rules.updates.rounds import CANCEL, ROUND, RebootRound

from ..fleet_mirror import FleetMirror


def failed_updates(cluster: str, fleet: FleetMirror) -> list[Trouble]:
    """Return one trouble if a round has halted or a machine is in quarantine, so that a person gets one alert."""
    current = round_of(fleet.items(ROUND).get(ROUND))
    trouble = distributions.halted(cluster, current)
    if quarantines := quarantines_of(fleet):
        return [_with_quarantines(trouble, quarantines, current.failure, fleet)]
    if not current.failure:
        return _of_doubts(trouble, current, fleet)
    turns = {one: turn for one in (current.canary, *current.left[:1]) if one and (turn := fleet.orders(one).turn)}
    machine = current.left[0] if current.present_turn(turns) else current.canary
    turn = turns.get(machine)
    if turn is not None and turn.packages:
        remedy = _way_back(fleet, fleet.machine_name(machine), turn.way_back) + trouble.remedy
        trouble = replace(trouble, reason=f"{current.failure}, after {update_of(turn)}", remedy=remedy)
    return [trouble]


def _of_doubts(halted: Trouble, current: RebootRound, fleet: FleetMirror) -> list[Trouble]:
    """Report a service that is down after it has failed on an updated machine, without waiting for the verdict.

    The trouble has an id of its own, so that a verdict which needs a person is sent as another alert.
    """
    clearance = fleet.orders(current.left[0]).clearance if current.left else None
    for doubt in clearance.doubts.values() if clearance is not None else ():
        turn = fleet.orders(doubt.suspects[0]).turn if doubt.suspects else None
        if turn is not None and not doubt.still_runs:
            remedy = "The round goes on by itself if the service fails without the update too. "
            remedy += _way_back(fleet, fleet.machine_name(doubt.suspects[0]), turn.way_back)
            reason = f"{doubt.reason}, after {update_of(turn)}"
            early = replace(halted, id=id_of(halted.kind, "doubt"), reason=reason)
            return [replace(early, remedy=f"{remedy}To see the verdict", fix=argosy("doctor"))]
    return []


def _way_back(fleet: FleetMirror, name: str, previous: WayBack | None) -> str:
    """Include the round's other machines that have left the same versions. One may have yet to boot the new ones."""
    if previous is None:
        return ""
    names = {name}
    number = round_of(fleet.items(ROUND).get(ROUND)).number
    for key, item in fleet.items(ORDERS).items():
        machine = name_in(ORDERS, key)
        turn = fleet.orders(machine).turn if b'"way_back"' in item.value else None
        if turn is None or turn.way_back is None or turn.round != number:
            continue
        is_alike = bool(turn.way_back.available.items() & previous.available.items())
        if is_alike and key_of(MACHINES, machine) in fleet.items(MACHINES):
            names.add(fleet.machine_name(machine))
    return unpatched.way_back(some(names), previous)


def quarantines_of(fleet: FleetMirror) -> dict[str, Quarantine]:
    """Return the quarantines by the names of their machines."""
    found = {}
    for key, item in fleet.items(ORDERS).items():
        if b'"quarantine"' in item.value:
            machine = name_in(ORDERS, key)
            quarantine = fleet.orders(machine).quarantine
            if quarantine and key_of(MACHINES, machine) in fleet.items(MACHINES):
                found[fleet.machine_name(machine)] = quarantine
    return found


def _with_quarantines(halted: Trouble, quarantines: dict[str, Quarantine], failure: str, fleet: FleetMirror) -> Trouble:
    name = min(quarantines)
    quarantine = quarantines[name]
    reason = f"{name} is in quarantine after {quarantine.update}: {quarantine.reason}"
    if failure and quarantine.reason not in failure:
        reason += f"; {failure}"
    repair = f"Repair it and run '{CANCEL}'" if failure else "Repair it"
    remedy = "It takes only units that no other machine can run, and security updates wait. "
    remedy += f"{_way_back(fleet, name, quarantine.way_back)}{repair}. Then"
    if quarantine.probes:
        remedy += " reboot it, which ends the quarantine if its probes pass"
        fix = argosy("machine", "reboot", name)
    else:
        remedy += " end the quarantine"
        fix = argosy("machine", "undrain", name)
    summary = halted.summary if failure else f"an update has failed on {some(quarantines)}"
    return replace(halted, summary=summary, reason=reason, remedy=remedy, fix=fix)
