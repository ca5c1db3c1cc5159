"""Adds the obstacles to the failover of applications to the findings of ``argosy doctor``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import islice

from actors.pace import Pace
from actors.stored_units import template_of
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.cluster.voters import FIRST_VOTERS
from argosy_core.rules.records import UNITS, Role, key_of, name_in
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.troubles.failover.findings import findings_of
from argosy_core.rules.troubles.failover.survival import Obstacle, ObstacleKind, Survival
from argosy_core.rules.troubles.report import PROBLEMS_MAX, Check, Findings, some
from argosy_core.rules.unitfile import parser
from kernel.errors import ArgosyError

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...fleet_view import LARGE_UNITS
from .. import equipment
from . import site_survival, standby_images, survival
from .prospect import Prospect

#: The most applications that are examined, since each takes a look at all machines.
APPS_MAX = 100
#: Seconds after which no further application is examined.
EXAMINE_S = 5.0
#: Stands for an application in the verdict on the votes and the storage alone.
_CLUSTER = ""


async def check(call: Call, findings: Findings) -> None:
    """Examine the applications, or else the cluster."""
    names = applications(call)
    found = await verdicts(call, names)
    is_large = _is_large(call.fleet)
    if not names or is_large:
        with suppress(ArgosyError):  # The quorum was lost just now.
            found[_CLUSTER] = await site_survival.of_cluster(call)
    await add(call, findings, {name: verdict.all_obstacles for name, verdict in found.items()})
    _note_sites(findings, found)
    unchecked = [name for name in names if name not in found or is_large]
    if unchecked:
        findings.skip(Check.UNITS, f"the failover of {some(unchecked)}; 'argosy app status APP' checks it")


def applications(call: Call) -> list[str]:
    """Return the applications whose status the caller may read, because obstacles quote their files."""
    names = sorted(name_in(APPS, key) for key in call.fleet.items(APPS))
    names = [name for name in names if key_of(CLONES, name) not in call.fleet.items(CLONES)]
    return sorted(set(names).intersection(call.applications)) if call.access.role is Role.OPERATOR else names


async def verdicts(call: Call, names: Sequence[str], prospect: Prospect | None = None) -> dict[str, Survival]:
    """Judge as many of these applications as the limits allow."""
    fleet = call.fleet
    checks_capacity = not _is_large(fleet)
    deadline = call.actor.now() + EXAMINE_S
    found = {}
    for name in names[:APPS_MAX]:
        await call.actor.sleep(0)
        if fleet.is_outdated or call.actor.now() > deadline:
            break
        units = survival.units_of(fleet, name)
        if not checks_capacity:
            units = await _representatives(call, units)
        try:
            found[name] = await survival.of_units(call, units, checks_capacity, prospect)
        except ArgosyError:
            break
    return found


def _is_large(fleet: FleetMirror) -> bool:
    return len(fleet.items(UNITS)) > LARGE_UNITS


def _note_sites(findings: Findings, found: Mapping[str, Survival]) -> None:
    """Say which applications survive the loss of a site or provider."""
    alike: dict[tuple[str, str], list[str]] = {}
    for name, of_machines in found.items():
        for level, verdict in of_machines.wider.items():
            alike.setdefault((level, verdict.summary), []).append(name)
    for (level, summary), names in alike.items():
        subject = some(names) or "the cluster"
        findings.note(Check.UNITS, f"would {subject} survive the loss of any one {level}: {summary}")


async def add(call: Call, findings: Findings, obstacles: Mapping[str, Sequence[Obstacle]]) -> None:
    """Add the obstacles of each application, after all other findings.

    Nothing fails over with fewer than three voters.  Whoever skips the check of that also skips the obstacles.
    """
    if not (findings.application and _is_large(call.fleet)):
        await standby_images.check(call, findings)
    can_fail_over = len((await call.status()).voters) >= FIRST_VOTERS
    kinds = {obstacle.kind for own in obstacles.values() for obstacle in own}
    preparations = []
    if not can_fail_over and ObstacleKind.LOCAL_VOLUME in kinds and not call.fleet.items(CLUSTER):
        preparations = await equipment.before_storage(call)
    found = findings_of(obstacles, findings, Check.UNITS if can_fail_over else Check.QUORUM, preparations)
    findings.miss(islice(found, PROBLEMS_MAX))
    if next(found, None) is not None:
        findings.skip(Check.UNITS, f"only the first {PROBLEMS_MAX} obstacles to failover are listed")


async def _representatives(call: Call, units: list[str]) -> list[str]:
    """Leave out the instances whose obstacles, apart from capacity, are those of an earlier one that is placed."""
    pace = Pace(call.actor)
    represented = set[tuple[str, str]]()
    chosen = []
    for unit in units:
        await pace.count()
        record = call.fleet.unit(unit)
        template = template_of(unit)
        if record is None or (template, record.content) in represented:
            continue
        chosen.append(unit)
        if call.fleet.machines_of(unit) and _has_interchangeable_instances(template, record.content):
            represented.add((template, record.content))
        await pace.spend(len(record.content))
    return chosen


def _has_interchangeable_instances(template: str, content: str) -> bool:
    """Return whether they differ only in their names, and have no ties for which an obstacle would name each."""
    spec = parser.of_instances(template, content) if template.endswith(".service") else None
    return spec is not None and not (spec.volumes or spec.machine_id or spec.machine_metadata or spec.machine_rules)
