"""Asks machines what they have at host paths and in Docker's volumes."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from actors.operator.verbs import volume as volume_verbs
from argosy_core.rules.apps.data import path_volumes
from argosy_core.rules.apps.data.adoption import Survey
from argosy_core.rules.unitfile.container.devices import engine_problem
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import host_paths
from kernel.errors import Failed
from kernel.ports.findings import Finding, Findings, Question

from ..call import Call

#: Seconds for which a search waits for a machine.
SEARCH_S = 10.0


async def check_inner_paths(call: Call, specs: Collection[UnitSpec], volume: str, machine: str) -> dict[str, Finding]:
    """Examine the mounted paths inside a machine's directory; raises :class:`Failed` unless its copy can serve them."""
    inner = path_volumes.inner_paths(specs, volume)
    if not inner:
        return {}
    path = host_paths.path_of(volume)
    record = call.fleet.machines()[machine]
    problem = f"{path} on {record.name} cannot become a volume"
    reason = engine_problem(record.engine_version or "", has_subpath=True)
    if reason:
        raise Failed(f"{problem}: {inner[0]} would be mounted as a part of it, but {reason}; upgrade Docker")
    survey = await survey_machines(call, Question(paths=(path, *inner)), among=[machine])
    if machine not in survey.answers:
        raise Failed(f"{problem}: the machine does not answer; see 'argosy doctor'")
    reason = path_volumes.nesting_obstacle(path, inner, survey.answers[machine].found)
    if reason:
        raise Failed(f"{problem}: {reason}")
    return {inner_path: survey.answers[machine].found[inner_path] for inner_path in inner}


async def survey_machines(
    call: Call, question: Question, among: Collection[str] | None = None, seconds: float = SEARCH_S
) -> Survey:
    """Ask every machine with an engine, or those ``among`` them."""
    fleet = call.fleet
    machines = {machine: record for machine, record in fleet.machines().items() if record.engine}
    if among is not None:
        machines = {machine: record for machine, record in machines.items() if machine in among}
    asked = [machine for machine in machines if fleet.is_alive(machine)]
    command = volume_verbs.SEARCH_HERE(question)
    replies = await call.on_all([(machine, command) for machine in asked], seconds)
    answers = {
        machine: msgspec.convert(reply, Findings)
        for machine, reply in zip(asked, replies, strict=True)
        if not isinstance(reply, BaseException) and fleet.is_alive(machine)
    }
    silent = machines.keys() - answers.keys()
    return Survey(
        answers,
        sorted(machines[machine].name for machine in silent),
        without_engine=sorted(record.name for record in fleet.machines().values() if not record.engine),
    )
