"""The problems of machines, for listings.

A machine writes its problems into its record, but that takes a quorum that can write.  So voters and learners
are also asked directly, and their answers replace their records.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

import msgspec

from actors.operator.verbs import cluster as cluster_verbs
from actors.replica.messages import ReplicaStatus
from argosy_core.rules.reach.records import INTACT, REACH, Reach
from argosy_core.rules.records import MachineRecord
from argosy_core.rules.troubles.broken_paths import partly_heard
from argosy_core.rules.troubles.infrastructure.machines import observed_problems
from kernel.problems import PROBLEM_CHARS_MAX

from .call import Call
from .fleet_mirror import FleetMirror

#: Seconds to wait for a member's answer before its record is used instead.
ASK_S = 1.0
#: The most problems that are shown for one machine.
PROBLEMS_MAX = 20


class MachineCondition(NamedTuple):
    """What is wrong with a machine."""

    problems: list[str]
    cannot_write: bool


def _condition(problems: Sequence[str], cannot_write: bool) -> MachineCondition:
    return MachineCondition([text[:PROBLEM_CHARS_MAX] for text in problems[:PROBLEMS_MAX]], cannot_write)


def reach_of(fleet: FleetMirror, machine: str) -> Reach:
    """Return the broken paths of a machine, whether or not it has its lease."""
    return fleet.find(Reach, REACH, machine) or INTACT


def broken_link_to(fleet: FleetMirror, unit: str) -> str:
    """Explain that a unit has no state because the leader does not reach its machine, if that is so."""
    for machine in fleet.machines_of(unit) if fleet.items(REACH) else ():
        reach = reach_of(fleet, machine)
        if reach.heard_by and not fleet.is_alive(machine):
            return partly_heard(f"its machine {fleet.machine_name(machine)}", reach)
    return ""


async def conditions(
    call: Call, records: Mapping[str, MachineRecord], members: Iterable[str]
) -> dict[str, MachineCondition]:
    """The condition of each machine by id.  ``members`` are asked; a lost machine has its last report."""
    asked = sorted(members)
    answers = await call.on_all([(member, cluster_verbs.RAFT_STATUS()) for member in asked], ASK_S)
    found = {machine: _condition(r.problems, r.cannot_write) for machine, r in records.items()}
    for member, answer in zip(asked, answers, strict=True):
        if not isinstance(answer, Exception):
            status = msgspec.convert(answer, ReplicaStatus)
            found[member] = _condition(status.problems or [], status.cannot_write)
    for machine, record in records.items():
        if observed := observed_problems(call.fleet.verdict(machine, record)):
            found[machine] = _condition([*observed, *found[machine].problems], found[machine].cannot_write)
    return found
