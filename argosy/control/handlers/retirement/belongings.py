"""Finds what a retirement cannot move: host paths, backup repositories, pinned units and images without a source."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

import msgspec

from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.file import WRITTEN_HERE
from actors.pace import Pace
from actors.replica.window import scan
from argosy_core.rules.apps.data.path_volumes import may_be_pin
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.files.layout import writable_owners
from argosy_core.rules.files.written import Written
from argosy_core.rules.records import VOLUMES, key_of, names_in
from argosy_core.rules.retirement.records import Blocker, Plan
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.troubles.failover.obstacles import data_paths
from argosy_core.rules.troubles.report import some
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile.secrets import secret_of
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.volumes import mounted_volumes
from argosy_core.rules.volumes import host_paths, presence, usage
from kernel.errors import ArgosyError
from kernel.ports.findings import Findings, Question

from ...call import Call
from ...fleet_view import view_of
from ...secret_users import missing_secrets
from ...state.host_paths import SEARCH_S, survey_machines
from ...state.repositories import sample_ids
from ...troubles.availability import image_obstacles
from .workloads import healthy_services

#: The most other machines that are asked whether they have a directory too.
_ASKED_MAX = 10


@dataclass(slots=True)
class _Ties:
    """What the stored units have on one machine."""

    #: The units that run there, or have their data there.
    specs: list[UnitSpec] = field(default_factory=list)
    #: The units that are not placed now, and could never start without the machine.
    pinned: list[str] = field(default_factory=list)
    #: A backup's unit for each repository that is a directory, on whichever machine.
    repositories: dict[str, UnitSpec] = field(default_factory=dict)
    #: By their owner, the files with ``mount=rw`` of the units that the plan does not name for their loose data.
    writable: dict[str, set[str]] = field(default_factory=dict)
    #: The other live machines, without their units.
    others: Placements = field(default_factory=Placements)


async def add_to_plan(call: Call, plan: Plan, left: Collection[str]) -> None:
    """Add a blocker for everything that would stay behind, except for the directories that are ``left`` on purpose."""
    ties = await _read_ties(call, plan)
    movable = [spec for spec in ties.specs if not spec.is_global]
    plan.blockers += _of_volumes(call, plan, ties.specs)
    plan.blockers += _of_secrets(call, plan.machine, movable)
    await _add_written_files(call, plan, ties.writable, left)
    if ties.pinned:
        remedy = "Remove the node.hostname constraint or MachineID=, and deploy again"
        plan.blockers.append(Blocker(f"units are pinned to {plan.name}: {some(ties.pinned)}", remedy))
    for obstacle in await image_obstacles.of_sources(call, movable, ties.others):
        plan.blockers.append(Blocker(obstacle.reason, obstacle.remedy, (obstacle.fix,)))
    for spec in ties.specs:
        if spec.is_global and spec.application:
            written = [path for path, is_written in data_paths(spec).items() if is_written]
            if own := {*written, *mounted_volumes(spec)}.difference(usage.asked_for(spec)):
                plan.warnings.append(f"{spec.name.full} is global, so its data stays on {plan.name}: {some(own)}")
    readers = {path: spec for spec in movable for path in data_paths(spec)}
    writers = {path: spec for spec in movable for path, is_written in data_paths(spec).items() if is_written}
    for path in await _paths_with_data(call, plan.machine, {*readers, *ties.repositories}):
        if host_paths.holder_of(path, left):
            plan.warnings.append(f"{path} stays on {plan.name}")
        elif path in writers:
            plan.blockers.append(_written_path(call, plan.name, path, writers[path]))
        elif path in readers:
            plan.blockers += await _read_path(call, path, readers[path], ties.others)
        elif not await _is_shared_repository(call, plan.machine, path):
            plan.blockers.append(_local_repository(call, plan.name, path, ties.repositories[path]))


async def _read_ties(call: Call, plan: Plan) -> _Ties:
    ties = _Ties()
    pace = Pace(call.actor)
    async with view_of(call) as view:
        state = view.state
        others = {key: machine for key, machine in state.machines.items() if key != plan.machine}
        ties.others = Placements({key: machine for key, machine in others.items() if not machine.draining})
        for unit in list(state.units):
            await pace.count()
            rules = state.rules(unit)
            if rules is None:
                continue
            is_placed_here = unit in state.on.get(plan.machine, ())
            if is_placed_here or state.volumes.is_home(rules, plan.machine):
                ties.specs.append(state.units[unit])
            if not rules.is_global and state.ties.data_home(unit) != plan.machine:
                for source, owner in writable_owners(rules).items():
                    ties.writable.setdefault(owner, set()).add(source)
            pin = rules.machine_id
            if pin and not is_placed_here and (pin == plan.name or (len(pin) >= 8 and plan.machine.startswith(pin))):
                ties.pinned.append(unit)
            record = call.fleet.unit(unit) if unit.startswith(("backup.", "backup-")) else None
            if record is not None and (repository := backups.repository_in(record.content)).startswith("/"):
                if unit.startswith("backup-") or BackupTask.of_unit(record.content) is not None:
                    ties.repositories[host_paths.normalized(repository)] = state.units[unit]
    return ties


async def _add_written_files(call: Call, plan: Plan, writable: dict[str, set[str]], left: Collection[str]) -> None:
    """Add the written copies that no state reports, because their services are unloaded or have failed over."""
    requests = [(plan.machine, WRITTEN_HERE(owner, dict.fromkeys(sources, b""))) for owner, sources in writable.items()]
    for owner, answer in zip(writable, await call.on_all(requests, SEARCH_S) if requests else (), strict=True):
        if isinstance(answer, BaseException):
            plan.blockers.append(Blocker(f"{plan.name} has not said whether {owner} has written to files", "Try again"))
            continue
        for copy in msgspec.convert(answer, list[Written]):
            reason = f"{owner} has written to {copy.source}, and only {plan.name} has that version, in {copy.path}"
            if host_paths.holder_of(copy.path, left):
                plan.warnings.append(f"{copy.path} stays on {plan.name}")
            else:
                plan.blockers.append(Blocker(reason, f"Copy it if you need it, and add '--leave {copy.path}'"))


async def _paths_with_data(call: Call, machine: str, paths: set[str]) -> list[str]:
    """Return the paths that exist on a machine and are not empty. If it cannot tell, all of them count."""
    if not paths:
        return []
    question = Question(paths=tuple(sorted(paths)))
    [answer] = await call.on_all([(machine, volume_verbs.SEARCH_HERE(question))], SEARCH_S)
    if isinstance(answer, BaseException):
        return sorted(paths)
    found = msgspec.convert(answer, Findings).found
    return sorted(path for path in paths if path in found and not found[path].is_empty)


def _written_path(call: Call, name: str, path: str, spec: UnitSpec) -> Blocker:
    reason = f"{spec.name.full} keeps data in the host path {path} of {name}"
    remedy = f"If the other machines share it, or you do not need it, add '--leave {path}'. Otherwise"
    if CLUSTER in call.fleet.items(CLUSTER) and spec.application and not host_paths.refusal(spec.application, path):
        return Blocker(reason, f"{remedy} turn it into a volume", (argosy("volume", "replicate", path),))
    return Blocker(
        reason,
        f"{remedy} stop the service, copy the directory to the same path on another machine, and start the service "
        "again after this",
        (argosy("machine", "retire", name, "--to", "MACHINE", "--leave", path),),
    )


def _of_secrets(call: Call, machine: str, specs: list[UnitSpec]) -> Iterator[Blocker]:
    """Yield a blocker for each service that runs only because it still has its copy of a deleted secret."""
    for unit in healthy_services(call.fleet, (spec.name.full for spec in specs)):
        if missing := sorted(set(map(secret_of, missing_secrets(call.fleet, unit, machine)))):
            commands = tuple(argosy("secret", "set", secret) for secret in missing)
            yield Blocker(f"{unit} could not start again without the secret {some(missing)}", "Set it again", commands)


def _of_volumes(call: Call, plan: Plan, specs: list[UnitSpec]) -> Iterator[Blocker]:
    """Yield a blocker for each volume that the cluster records on the machine, but that has no data to copy."""
    fleet = call.fleet
    used = {volume for spec in specs for volume in spec.volumes}
    missing = presence.missing_in(fleet.machines()[plan.machine].problems)
    for key in scan(fleet.items(VOLUMES), key_of(VOLUMES, plan.machine, "")):
        _, volume = names_in(VOLUMES, key)
        forget = f"give it up with '{argosy('volume', 'forget', volume, plan.name)}'"
        if volume in missing:
            yield Blocker(f"the volume {volume} has disappeared from {plan.name}", f"Restore it, or {forget}")
        elif may_be_pin(volume) and volume not in used:
            reason = f"{volume} stands for a host path of {plan.name} that no service mounts any more"
            yield Blocker(reason, f"Copy what you need of that directory, and then {forget}")


async def _read_path(call: Call, path: str, spec: UnitSpec, others: Placements) -> list[Blocker]:
    """Return a blocker if a machine that the unit may move to lacks a path that it only reads."""
    survey = await survey_machines(call, Question(paths=(path,)), sorted(others.machines)[:_ASKED_MAX])
    lacking = list(survey.silent)
    for machine, answer in survey.answers.items():
        if path not in answer.found or answer.found[path].is_empty:
            lacking.append(call.fleet.machine_name(machine))
    if not lacking:
        return []
    reason = f"{spec.name.full} reads the host path {path}, which was not found on {some(lacking)}"
    return [Blocker(reason, f"Copy it there, or add '--leave {path}' if the service works without it")]


async def _is_shared_repository(call: Call, machine: str, path: str) -> bool:
    """Return whether another member sees the same backups in a directory, as it does on a network share."""
    status = await call.status()
    members = [member for member in (*status.voters, *status.learners) if member != machine]
    other = next(filter(call.fleet.is_alive, members), "")
    try:
        return bool(other and await sample_ids(call, other, path) & await sample_ids(call, machine, path))
    except ArgosyError:
        return False


def _local_repository(call: Call, name: str, path: str, spec: UnitSpec) -> Blocker:
    record = call.fleet.unit(spec.name.full)
    task = BackupTask.of_unit(record.content) if record is not None else None
    if task is None:
        words = ["volume", "backup", *spec.with_volumes[:1]]
    elif task.application == WHOLE_CLUSTER:
        words = ["cluster", "backup"]
    else:
        words = ["app", "backup", task.application]
    return Blocker(
        f"the backup repository {path} is a directory of {name}",
        f"To give its backups up, add '--leave {path}'. Otherwise copy it off the machine, and back up to that copy",
        (argosy(*words, "REPOSITORY", "--every", "SCHEDULE"),),
    )
