"""Asks the machines which host paths and backup repositories they keep in memory."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache, partial

from actors.operator.verbs import volatility as verbs
from actors.pace import Pace
from actors.replica.window import scan_samples
from actors.stored_units import unit_record
from argosy_core.rules.apps.data_jobs import is_task
from argosy_core.rules.records import UNITS, VOLUMES, key_of, name_in
from argosy_core.rules.troubles.data.volatile_paths import Answer, Users, VolatilePaths, may_have_uses, uses_of
from argosy_core.rules.troubles.report import PROBLEMS_MAX, Check, Findings, some
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.directives import limits

from ...call import Call
from ...fleet_mirror import FleetMirror

#: Seconds for reading unit files, and for the machines to answer.
_READ_S = 5.0
_ANSWER_S = 3.0
#: The most paths of one search, and the most warnings of one command.
_PATHS_MAX = 1_000
_WARNINGS_MAX = 20
#: The most machines that are asked about a unit which could run on any of them.
_CANDIDATES_MAX = 32
#: The instances of a template follow each other, so a small cache lets them share one search of their file.
_may_have_uses = lru_cache(16)(may_have_uses)


async def warnings(
    call: Call, files: Mapping[str, str], candidates: Mapping[str, Collection[str]] | None = None
) -> list[str]:
    """Return the warnings about the unit files of a command.  ``candidates`` has the machines that could run each."""
    result = await _search(call, files.items(), candidates or {})
    return limits.shortened([path.warning for path in result.found], _WARNINGS_MAX)


async def check(call: Call, findings: Findings) -> None:
    """Add the findings of ``doctor``."""
    result = await list_paths(call, verbs.MachinesArguments())
    findings.add(path.problem() for path in result.found[:PROBLEMS_MAX])
    for gap in result.gaps:
        findings.skip(Check.UNITS, gap)


async def list_paths(call: Call, args: verbs.MachinesArguments) -> VolatilePaths:
    """Return what a reboot would erase of the data of all stored units."""
    await call.fleet.wait_until_ready()
    return await _search(call, _stored_files(call.fleet), {}, frozenset(args.machines))


async def examine_here(call: Call, args: verbs.PathsArguments) -> list[str]:
    """Return those of some paths that this machine keeps in memory."""
    port = call.host.ports.paths
    return [] if port is None else list(await call.actor.outcome(partial(port.find_volatile, args.paths)))


def _stored_files(fleet: FleetMirror) -> Iterator[tuple[str, str]]:
    for key, item in scan_samples(fleet.items(UNITS), lambda _, item: _may_have_uses(unit_record(item.value).content)):
        if b"@." not in key:  # Only the instances of a template have data.
            yield name_in(UNITS, key), unit_record(item.value).content


async def _search(
    call: Call, files: Iterable[tuple[str, str]], candidates: Mapping[str, Collection[str]], among: Collection[str] = ()
) -> VolatilePaths:
    if call.host.ports.paths is None:
        return VolatilePaths()
    pace = Pace(call.actor)
    deadline = call.actor.now() + _READ_S
    users = Users()
    gaps = []
    for unit, content in files:
        if len(users) >= _PATHS_MAX or call.actor.now() > deadline:
            gaps.append(f"the search for data in memory has stopped at {unit}, after {len(users):,} paths")
            break
        if _may_have_uses(content):
            if uses := uses_of(unit, content):
                users.add(unit, uses, _machines_of(call.fleet, unit, content, candidates.get(unit, ())))
            await pace.spend(len(content))
        await pace.count()
    wanted = {
        machine: paths
        for machine, paths in sorted(users.paths().items())
        if not among or call.fleet.machine_name(machine) in among
    }
    answers = await _ask(call, wanted) if wanted else []
    if silent := wanted.keys() - {answer.machine for answer in answers}:
        names = some(map(call.fleet.machine_name, silent))
        gaps.append(f"{names}: not searched for data in memory, for lack of an answer")
    return VolatilePaths(users.volatile(answers), gaps)


def _machines_of(fleet: FleetMirror, unit: str, content: str, candidates: Collection[str]) -> list[str]:
    """Return the machines where a unit is, or else those with its volumes, or else those where it could start."""
    if not candidates and (homes := fleet.homes_of(unit)):
        return homes
    machines = fleet.machines()
    possible = sorted(machine for machine in candidates or machines if machine in machines and fleet.is_alive(machine))
    if is_task(content):
        return [machine for machine in possible if machines[machine].role != "agent"]
    with suppress(ValueError):  # Only another version can read the file.
        spec = parser.load_shared(unit, content)
        for volume in (*spec.volumes, *spec.with_volumes):
            holders = [machine for machine in possible if key_of(VOLUMES, machine, volume) in fleet.items(VOLUMES)]
            possible = holders or possible
        possible = [machine for machine in possible if spec.machine_id in (machine, machines[machine].name)] or possible
    return possible[:_CANDIDATES_MAX]


async def _ask(call: Call, wanted: Mapping[str, list[str]]) -> list[Answer]:
    records = {machine: record for machine, record in call.fleet.machines().items() if machine in wanted}
    asked = [machine for machine in records if call.fleet.is_alive(machine)]
    replies = await call.on_all([(machine, verbs.EXAMINE_HERE(wanted[machine])) for machine in asked], _ANSWER_S)
    return [
        Answer(machine, records[machine].name, frozenset(map(str, reply)))
        for machine, reply in zip(asked, replies, strict=True)
        if isinstance(reply, list)
    ]
