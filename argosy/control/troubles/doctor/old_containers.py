"""Finds the containers of Docker Compose that an application has replaced, and that Docker would start again."""

from __future__ import annotations

from actors.leader.scheduling.inventory import volume_operations
from argosy_core.rules.apps.project import slug
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import VOLUMES, VolumePhase, name_in, names_in
from argosy_core.rules.troubles.applications.old_containers import returning
from argosy_core.rules.troubles.report import Check, Findings, some
from argosy_core.rules.volumes.host_paths import path_of
from kernel.ports.findings import ComposeContainer, Question

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.host_paths import survey_machines
from ...state.path_volumes import existing_volumes

#: The most machines that are searched.  Those with volumes come first.
MACHINES_MAX = 100
#: Seconds to wait for them.
_SEARCH_S = 5.0


async def check(call: Call, findings: Findings) -> None:
    """Ask the machines that are up, if some application is live."""
    fleet = call.fleet
    live = {name_in(APPS, key) for key, item in fleet.items(APPS).items() if AppRecord.load(item.value).current}
    if not live:
        return
    machines = [machine for machine, record in fleet.machines().items() if record.engine and fleet.is_alive(machine)]
    if len(machines) > MACHINES_MAX:
        with_data = {names_in(VOLUMES, key)[0] for key in fleet.items(VOLUMES)}
        machines.sort(key=lambda machine: machine not in with_data)
        findings.note(Check.UNITS, f"only {MACHINES_MAX} machines were searched for old containers of Compose")
    survey = await survey_machines(call, Question(returning=True), set(machines[:MACHINES_MAX]), _SEARCH_S)
    for machine, answer in sorted(survey.answers.items()):
        for application, containers in sorted(_replaced(fleet, machine, answer.returning, live).items()):
            findings.add([returning(application, fleet.machine_name(machine), containers)])
    if survey.silent:
        findings.skip(Check.UNITS, f"{some(survey.silent)}: not searched for old containers of Compose")


def _replaced(
    fleet: FleetMirror, machine: str, containers: tuple[ComposeContainer, ...], live: set[str]
) -> dict[str, list[ComposeContainer]]:
    """Return by application the containers whose service it has, if it has their project's name or data."""
    if not containers:
        return {}
    copies = _copies(fleet, machine)
    successors = {container.project: {container.project.replace("_", "-")} for container in containers}
    for container in containers:
        successors[container.project].update(owner for source in container.sources for owner in copies.get(source, ()))
    replaced: dict[str, list[ComposeContainer]] = {}
    for container in containers:
        for application in sorted(successors[container.project] & live, key=len):  # clones have longer names
            stem = f"{application}-{slug(container.service)}"
            if fleet.unit(f"{stem}.service") or fleet.unit(f"{stem}@.service"):
                replaced.setdefault(application, []).append(container)
                break
    return replaced


def _copies(fleet: FleetMirror, machine: str) -> dict[str, set[str]]:
    """Return by path or volume of a machine the applications that are known to have a copy of it."""
    pairs = [(path_of(volume), volume) for volume in existing_volumes(fleet)]
    done = (operation for operation in volume_operations(fleet.items) if operation.phase is VolumePhase.DONE)
    pairs += [(operation.copy_of, operation.volume) for operation in done if operation.target == machine]
    copies: dict[str, set[str]] = {}
    for source, volume in pairs:
        copies.setdefault(source, set()).add(volume.partition(".")[0])
    return copies
