"""The decisions that take one group of a takeover from its backups to its visitors.  Pure.

A group's volumes return first, and those that have survived last, so that no newer data is replaced in vain.  Then
all its units are started, and the scheduler keeps the order of their dependencies.
"""

from __future__ import annotations

import math
from collections.abc import Container, Iterator, Mapping, Sequence

from msgspec.structs import replace

from kernel.ports.warm_copies import WarmCopy

from ..apps import replicas
from ..apps.data.storage_choices import holds_database
from ..apps.parts import dependents_first
from ..apps.records import AppRecord, Contents
from ..deploy.health import Run
from ..graph import reachable
from ..records import JobEnd, VolumeCopy, VolumeOperation, VolumePhase
from ..scheduling.placement import Candidate
from ..steering.dns import public_addresses
from ..steering.records import DnsState, Holder
from ..unitfile import names
from ..volumes.usage import contains
from ..wording import first_of
from .records import Lack, Source
from .takeover import COMMAND, Choices, Group, Return, Stage, Survivors, Takeover

#: Seconds after which a unit or a route that does not work fails its group.  A start at work is waited for longer.
START_S = 300.0
#: The same for a unit that the scheduler refuses.
_PLACE_S = 30.0


def adopts(volume: Return, choices: Choices) -> bool:
    """Return whether a volume returns to its warm copy as it is, because its repository has failed."""
    source = volume.source
    return choices.uses_copies and source.copy is not None and (source.lack is Lack.UNREADABLE or volume.has_failed)


def backup_of(volume: Return, choices: Choices) -> WarmCopy | None:
    """Return the backup to which a volume returns."""
    return volume.source.copy if adopts(volume, choices) else volume.source.newest


def obstacle(volume: Return, choices: Choices) -> str:
    """Return why a volume cannot return, with a remedy, or an empty string if it can."""
    source = volume.source
    if volume.obstacle or adopts(volume, choices) or (source.lack is None and source.newest is not None):
        return volume.obstacle
    forget = f"run 'argosy volume forget {source.volume}', repeat '{COMMAND}'"
    if volume.has_survived:
        remedy = f"'{COMMAND} --survivors keep' leaves it as it is"
    elif source.lack is Lack.UNREADABLE:
        remedy = f"Repeat '{COMMAND}' when the repository answers{_about_copy(source)}"
    elif source.lack is Lack.NO_ROOM:
        remedy = f"Make room, and repeat '{COMMAND}'"
    elif source.lack is Lack.ONLY_DUMP:
        remedy = f"To use the dump, {forget}, and load what 'argosy volume dump {source.volume}' prints"
    else:
        remedy = f"Add the lost machine again if its disk works. To begin with an empty volume instead, {forget}"
    return f"{source.reason or 'it has no backup'}. {remedy}"


def _about_copy(source: Source) -> str:
    return ", or add --use-copies to take the standby's copy" if source.copy is not None else ""


def is_undecided(group: Group) -> bool:
    """Return whether the administrator has yet to say what becomes of a group's surviving volumes."""
    return group.choices.survivors is None and any(one.has_survived for one in group.volumes)


def entered(group: Group, stage: Stage, now: float, detail: str = "") -> Group:
    """Return a group in another stage."""
    return replace(group, stage=stage, since=now, detail=detail)


def observed(
    group: Group, copies: Mapping[tuple[str, str], VolumeCopy], operations: Mapping[str, VolumeOperation], now: float
) -> Group:
    """Return a group with the volumes that have returned, or in the stage to which a failure or an obstacle leads.

    ``copies`` are the records of its volumes by name and machine.  A person may have restored or forgotten one.
    """
    volumes = tuple(_observed(group, one, copies, operations) for one in group.volumes)
    group = replace(group, volumes=volumes)
    attempts = [(one, operations.get(one.operation)) for one in group.pending if one.operation]
    if any(operation is not None and not operation.phase.is_over for _, operation in attempts):
        return group
    for volume, operation in attempts:
        why = operation.reason if operation is not None else "its operation is no longer known"
        copy = "" if adopts(volume, group.choices) else _about_copy(volume.source)
        detail = f"{volume.source.volume} could not be restored: {why}. Repeat '{COMMAND}'{copy}"
        return entered(group, Stage.FAILED, now, detail)
    reasons = [f"{one.source.volume}: {why}" for one in group.pending if (why := obstacle(one, group.choices))]
    if group.obstacle or reasons:
        return entered(group, Stage.STOPPED, now, group.obstacle or first_of(reasons, 2, "; "))
    if is_undecided(group):
        detail = f"some of its volumes have survived; repeat '{COMMAND}' with --survivors keep or --survivors restore"
        return entered(group, Stage.STOPPED, now, detail)
    return group


def _observed(
    group: Group,
    volume: Return,
    copies: Mapping[tuple[str, str], VolumeCopy],
    operations: Mapping[str, VolumeOperation],
) -> Return:
    source = volume.source
    if volume.data_time is not None:
        return volume
    backup = backup_of(volume, group.choices)
    operation = operations.get(volume.operation)
    is_restored = operation is not None and operation.phase is VolumePhase.DONE
    if not is_restored and (volume.has_survived or (source.volume, source.machine) in copies):
        return volume
    if not any(name == source.volume for name, _ in copies):
        return replace(volume, data_time=0.0)
    return replace(volume, data_time=backup.data_time if backup is not None else group.since)


def next_volumes(group: Group) -> list[Return]:
    """Return the volumes whose restores are due and have not begun."""
    lost = [one for one in group.pending if not one.has_survived]
    return [one for one in lost or group.pending if not one.operation]


def operation_for(
    takeover: Takeover, group: Group, volume: Return, copies: Mapping[tuple[str, str], VolumeCopy], now: float
) -> VolumeOperation:
    """Return the operation that restores a volume on the standby, without its id."""
    source = volume.source
    backup = backup_of(volume, group.choices)
    assert backup is not None
    own = {
        name: copies[name, source.machine]
        for name in (source.volume, *volume.inner)
        if (name, source.machine) in copies
    }
    return VolumeOperation(
        id="",
        kind="restore",
        volume=source.volume,
        volumes=tuple(own),
        copied=(source.volume,),
        units=tuple(sorted({unit for copy in own.values() for unit in copy.units})),
        source=source.machine,
        source_name=own[source.volume].machine,
        target=takeover.machine,
        target_name=takeover.standby,
        phase=VolumePhase.CHECKING,
        began=now,
        since=now,
        total_bytes=backup.size,
        repository="" if adopts(volume, group.choices) else source.repository,
        snapshot=backup.snapshot,
        snapshot_id=backup.snapshot if backup.size or adopts(volume, group.choices) else "",
        replaces=volume.has_survived,
        keeps=volume.has_survived,
        spares=volume.has_survived,
    )


def with_data(group: Group, app: AppRecord | None, live: Contents, ends: Mapping[str, JobEnd]) -> Group:
    """Return a group whose volumes have all returned, with the jobs whose work they lack.

    ``ends`` has the completions of the wanted runs, by unit.
    """
    due = tuple(_due_jobs(group, app, live, ends)) if app is not None else ()
    if group.hindrance or not group.to_start:  # They run when a person starts the application.
        return replace(group, has_data=True, to_reset=due)
    return replace(group, has_data=True, to_start=in_start_order([*due, *group.to_start], live))


def _due_jobs(group: Group, app: AppRecord, live: Contents, ends: Mapping[str, JobEnd]) -> Iterator[str]:
    """Yield the jobs that ran after the backup of a volume that they, or the services that they need, use."""
    parts = live.parts
    specs = {
        name: replicas.instance_spec(name, part.content) for name, part in parts.items() if not name.endswith(".timer")
    }
    databases = [one for one in group.volumes if holds_database(one.source.volume, list(specs.values()))]
    keeps_databases = bool(databases) and all(one.data_time is None for one in databases)
    for name, part in parts.items():
        completed = [unit for unit in part.units if unit in ends]
        if not completed:
            continue
        needed = (name, *reachable(name, lambda other: parts[other].after + parts[other].requires))
        used = {volume for one in needed if one in specs for volume in specs[one].volumes}
        reached = [one for one in group.volumes if any(contains(one.source.volume, volume) for volume in used)]
        # Many files declare no dependency on their database, so a job that names no data may have changed any.
        if not used and not keeps_databases:
            reached = list(group.volumes)
        data_time = min((one.data_time for one in reached if one.data_time is not None), default=math.inf)
        yield from (unit for unit in completed if _last_run(name, app, ends[unit]) > data_time)


def _last_run(job: str, app: AppRecord, end: JobEnd) -> float:
    """Return when a job has last run.  If a rollback has skipped it, only the releases tell."""
    if end.machine:
        return end.at
    real = (one for one in app.releases if job in one.changes and not one.failure and not one.is_proven)
    return max((release.ended for release in real), default=0.0)


def in_start_order(units: Sequence[str], live: Contents) -> tuple[str, ...]:
    """Sort units so that each comes after those that it depends on, and timers last."""
    ranks = {part: -rank for rank, wave in enumerate(dependents_first(live.parts)) for part in wave}

    def position(unit: str) -> tuple[bool, int, str]:
        return unit.endswith(".timer"), ranks.get(names.parse(unit).template or unit, 0), unit

    return tuple(sorted(set(units), key=position))


def judged(group: Group, runs: Mapping[str, Run], jobs: Container[str], silence: str, now: float) -> Group:
    """Return a starting group in the stage that the evidence allows.  ``silence`` says what visitors still lack."""
    waited_s = now - group.since
    down = {unit: run for unit, run in runs.items() if run.is_launched and not run.state.well}
    if not down and not silence:
        return entered(group, Stage.STOPPED if group.caveat else Stage.DONE, now, group.caveat)
    for unit, run in down.items():
        if run.state.failed or (run.state.unplaced and waited_s > _PLACE_S):
            return _failed(group, f"{unit}: {run.state.reason}", now)
    if any(run.state.is_at_work or (run.is_starting and unit in jobs) for unit, run in down.items()):
        # A migration may take any time, and what comes after it must still have some.
        group = replace(group, since=now) if waited_s > START_S / 2 else group
    first = min(down, key=lambda unit: down[unit].is_held, default="")
    detail = f"{first}: {down[first].state.reason}" if first else silence
    return _failed(group, detail, now) if now - group.since > START_S else replace(group, detail=detail)


def misdirection(standby: Candidate, holder: Holder | None, dns: DnsState | None) -> str:
    """Say what still leads visitors elsewhere than to the standby, or return an empty string."""
    if holder is not None and holder.arrived != standby.id:
        return f"the floating address has not arrived{holder.problem and ': '}{holder.problem}"
    if dns is None:
        return ""
    own = public_addresses(dns.addresses.get(standby.id, ()), dict(standby.metadata))
    if not own or set(dns.published) != set(own):
        return f"the DNS records have not changed{dns.problem and ': '}{dns.problem}"
    return ""


def _failed(group: Group, why: str, now: float) -> Group:
    shows = f"argosy app status {group.name}" if group.release else "argosy doctor"
    return entered(group, Stage.FAILED, now, f"{why}. '{shows}' has details, and '{COMMAND}' tries again")


def retried(group: Group, choices: Choices, sources: Sequence[Source], now: float) -> Group:
    """Return a group that has failed or stays stopped, at its beginning.  ``sources`` is a new survey, or empty."""
    surveyed = {(source.volume, source.machine): source for source in sources}

    def again(volume: Return) -> Return:
        source = volume.source
        if volume.data_time is not None:
            return volume
        if source.lack is not None:  # Any other keeps its backup, which fits those that have returned.
            source = surveyed.get((source.volume, source.machine), source)
        return replace(volume, source=source, operation="", has_failed=volume.has_failed or bool(volume.operation))

    merged = Choices(choices.survivors or group.choices.survivors, choices.uses_copies)
    group = replace(
        group, choices=group.choices if group.has_data else merged, volumes=tuple(map(again, group.volumes))
    )
    return entered(group, Stage.RESTORING, now)


def rejoined(takeover: Takeover, machine: str, volumes: Container[str], now: float) -> Takeover:
    """Return a takeover after the lost ``machine`` has brought volumes back.  The groups that waited for them go on.

    That data is as new as any that has survived, so nothing is rolled back, and no job is repeated.
    """
    for group in takeover.groups:
        back = [one for one in group.pending if one.source.machine == machine and one.source.volume in volumes]
        if back and group.stage is not Stage.DONE:
            own = tuple(replace(one, data_time=takeover.ordered_at) if one in back else one for one in group.volumes)
            resumed = replace(group, volumes=own, choices=replace(group.choices, survivors=Survivors.KEEP))
            takeover = takeover.with_group(entered(resumed, Stage.RESTORING, now), now)
    return takeover
