"""Plans a takeover from what the standby knew last: what returns, what is lost, and what stays stopped.  Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

import msgspec
from msgspec.structs import replace

from ..apps.data_jobs import is_backup
from ..apps.records import AppRecord, Contents, Phase
from ..backups.storage import path_volumes
from ..graph import reachable
from ..ingress.records import UNIT as INGRESS_UNIT
from ..records import VolumeCopy
from ..scheduling.placement import Candidate, lasting_refusal
from ..unitfile import names
from ..unitfile.spec import UnitSpec
from ..volumes import host_paths
from ..volumes.usage import Volumes, contains
from ..wording import first_of
from . import steps
from .records import Lack, Source
from .takeover import COMMAND, Choices, Group, Plan, PlannedVolume, Return, Survivors

#: The most names in one sentence.
_NAMED_MAX = 5


@dataclass(frozen=True, slots=True)
class LastKnown:
    """The cluster as the standby's store has it."""

    standby: Candidate
    #: The services that are no templates, by their application, or else by their own name.
    units: Mapping[str, Sequence[UnitSpec]]
    apps: Mapping[str, AppRecord]
    live: Mapping[str, Contents]  # by application
    #: The local volumes, by name and machine.
    copies: Mapping[tuple[str, str], VolumeCopy]
    #: Those that a move has brought to the standby completely, so that it ends without their former machine.
    arrived: Collection[str] = ()
    launched: Collection[str] = ()
    ailing: Collection[str] = ()  # the units that did not work
    #: The units with a written file or an unnamed volume on a lost machine.
    with_loose_data: Collection[str] = ()
    #: The replicated volumes, if their storage has lost servers.
    stranded: Collection[str] = ()
    clones: Collection[str] = ()
    restoring: Collection[str] = ()  # the applications whose restore has begun to replace data
    has_ingress: bool = False


def plan(head: Plan, known: LastKnown, sources: Sequence[Source], choices: Choices) -> Plan:
    """Complete a plan of which ``head`` has the machines, the times and the first notes."""
    planner = _Planner(known, sources, choices)
    groups = [*planner.groups(), *([Group(INGRESS_UNIT)] if known.has_ingress else [])]
    volumes = {(one.source.volume, one.source.machine): _shown(group, one) for group in groups for one in group.volumes}
    undecided = tuple(group.name for group in groups if steps.is_undecided(group) and not _is_blocked(group))
    stopped = tuple(group.name for group in groups if _is_blocked(group) or group.hindrance)
    reasons = [
        f"{group.name}: {why}" for group in groups for why in (group.obstacle, group.hindrance, group.caveat) if why
    ]
    warnings = {
        f"{one.source.volume}: {one.source.warning}" for group in groups for one in group.pending if one.source.warning
    }
    losses = [
        (one.volume, one.has_survived, one.backup, one.is_only_copy, bool(one.obstacle)) for one in volumes.values()
    ]
    return replace(
        head,
        volumes=tuple(volumes.values()),
        undecided=undecided,
        stopped=stopped,
        notes=(*head.notes, *reasons, *sorted(warnings), *planner.notes),
        digest=hashlib.sha256(msgspec.json.encode([head.first, choices, losses, stopped])).hexdigest()[:16],
        groups=tuple(groups),
        machine=known.standby.id,
    )


def _is_blocked(group: Group) -> bool:
    return bool(group.obstacle) or any(steps.obstacle(one, group.choices) for one in group.pending)


def _shown(group: Group, volume: Return) -> PlannedVolume:
    source = volume.source
    is_only_copy = source.lack is Lack.UNREADABLE and source.copy is not None
    backup = source.copy if is_only_copy else source.newest
    is_kept = volume.has_survived and group.choices.survivors is not Survivors.RESTORE
    return PlannedVolume(
        volume=source.volume,
        application=group.name if group.release else "",
        has_survived=volume.has_survived,
        backup=backup.backup if backup else "",
        data_time=backup.data_time if backup else 0.0,
        copy_time=source.copy.data_time if source.copy else 0.0,
        is_only_copy=is_only_copy,
        obstacle="" if is_kept else steps.obstacle(volume, group.choices),
    )


class _Planner:
    """Sorts the units and volumes into groups."""

    def __init__(self, known: LastKnown, sources: Sequence[Source], choices: Choices) -> None:
        self.notes: list[str] = []
        self._known = known
        self._here = known.standby.id
        self._choices = choices
        sources = [replace(one, machine=self._here) if one.volume in known.arrived else one for one in sources]
        self._sources = {(source.volume, source.machine): source for source in sources}
        self._homes: dict[str, list[str]] = {}
        for volume, machine in sorted(known.copies):
            self._homes.setdefault(volume, []).append(self._here if volume in known.arrived else machine)

    def groups(self) -> Iterator[Group]:
        """Yield each application, each other unit that has lost data or has a route, and each unused lost volume."""
        known = self._known
        unused = {volume for volume, homes in self._homes.items() if homes != [self._here]}
        for name in sorted({*known.units, *known.apps}):
            specs = [spec for spec in known.units.get(name, ()) if not is_backup(spec)]
            app = known.apps.get(name)
            if app is not None and app.deployment is not None and app.deployment.phase is Phase.REMOVING:
                continue
            group = self._group(name, specs) if name not in known.clones else None
            used = {volume for spec in specs for volume in spec.volumes}
            if group is None and not unused.isdisjoint(used):
                self.notes.append(f"the clone {name} loses its data; 'argosy app remove {name}' removes it")
            unused -= used
            if group is not None and (app or group.is_interrupted or group.caveat or any(one.routes for one in specs)):
                yield group
        for volume in self._lost(unused, []):
            if steps.obstacle(volume, self._choices):
                self.notes.append(f"{volume.source.volume}, which no unit uses, is lost and cannot be restored")
            else:
                yield Group(f"volume {volume.source.volume}", choices=self._choices, volumes=(volume,))

    def _group(self, name: str, specs: Sequence[UnitSpec]) -> Group:
        known = self._known
        app = known.apps.get(name)
        used = {volume for spec in specs for volume in spec.volumes}
        lost = []
        for volume in self._lost(used, specs):
            if volume.source.may_start_empty and steps.obstacle(volume, self._choices):
                self.notes.append(f"{volume.source.volume} is lost, and begins empty, as its service allows")
            else:
                lost.append(volume)
        refusals = self._refusals(specs)
        group = Group(
            name=name,
            release=app.releases[-1].number if app is not None else 0,
            choices=self._choices,
            volumes=(*lost, *(self._survivors(used, specs) if lost and app is not None else ())),
            obstacle=self._obstacle(name) if lost else "",
            hindrance=self._hindrance(name, specs),
            caveat=first_of(list(refusals.values()), 2, "; "),
            excused=tuple(sorted(self._excused(name, specs, refusals))),
        )
        if app is not None and group.is_interrupted and is_undone(app):
            self.notes.append(f"release {group.release} of {name} was under way, and is undone")
        return group

    def _source(self, volume: str, machine: str) -> Source:
        unknown = Source(volume, machine, lack=Lack.NO_BACKUP, reason="it has no backup")
        return self._sources.get((volume, machine), unknown)

    def _lost(self, volumes: Collection[str], specs: Sequence[UnitSpec]) -> Iterator[Return]:
        """Yield the returns of those volumes that lost machines had.  A directory returns with the one around it."""
        pins = path_volumes(specs)
        places = {(one, home) for one in volumes for home in self._homes.get(one, ()) if home != self._here}
        for volume, machine in sorted({(self._outermost(one, home), home) for one, home in places}):
            obstacle = ""
            forget = f"run 'argosy volume forget {volume} {self._known.copies[volume, machine].machine}'"
            if volume in pins:
                paths = sorted({path for one in specs if volume in one.volumes for path in host_paths.mounted_by(one)})
                obstacle = (
                    f"it stands for {first_of(paths, _NAMED_MAX)} on the lost machine, which no backup has. Put those "
                    f"files on {self._known.standby.name}, {forget}, and repeat '{COMMAND}'"
                )
            elif len(self._homes[volume]) > 1:
                obstacle = (
                    f"several machines had such a volume. To do without this one, {forget}, and repeat '{COMMAND}'"
                )
            inner = [one for one in self._directories(machine) if one != volume and contains(volume, one)]
            yield Return(self._source(volume, machine), inner=tuple(inner), obstacle=obstacle)

    def _directories(self, machine: str) -> list[str]:
        return [volume for volume, homes in self._homes.items() if volume.startswith("/") and machine in homes]

    def _outermost(self, volume: str, machine: str) -> str:
        around = [one for one in self._directories(machine) if contains(one, volume)] if volume.startswith("/") else []
        return min(around, key=len, default=volume)

    def _survivors(self, used: Collection[str], specs: Sequence[UnitSpec]) -> Iterator[Return]:
        """Yield the volumes on the standby.  A cache needs no choice, but follows one."""
        pins = path_volumes(specs)
        for volume in sorted(one for one in used if self._homes.get(one) == [self._here] and one not in pins):
            source = self._source(volume, self._here)
            if self._outermost(volume, self._here) != volume or (source.may_start_empty and source.newest is None):
                continue
            if source.may_start_empty and self._choices.survivors is not Survivors.RESTORE:
                self.notes.append(
                    f"{volume} keeps data that is newer than the backup, unless you add --survivors restore"
                )
            else:
                inner = [one for one in self._directories(self._here) if one != volume and contains(volume, one)]
                yield Return(source, has_survived=True, inner=tuple(inner))

    def _obstacle(self, name: str) -> str:
        app = self._known.apps.get(name)
        if app is None:
            return ""
        is_rolled_back = app.deployment is not None and bool(app.releases[-1].undoes)
        if name in self._known.restoring or app.half_restored is not None or is_rolled_back:
            return f"a restore was replacing its data; begin again with 'argosy app restore {name}'"
        return ""

    def _hindrance(self, name: str, specs: Sequence[UnitSpec]) -> str:
        units = [spec.name.full for spec in specs if spec.name.full in self._known.with_loose_data]
        if not units:
            return ""
        return (
            f"{first_of(units, _NAMED_MAX)} had data in a written file or an unnamed volume, which no backup has; "
            f"'argosy {'app' if name in self._known.apps else 'unit'} start {name}' starts it without that data"
        )

    def _refusals(self, specs: Sequence[UnitSpec]) -> dict[str, str]:
        """Return why units cannot run on the standby, by unit."""
        known = self._known
        found = {}
        for spec in (spec for spec in specs if spec.name.full in known.launched and not spec.is_global):
            unit = spec.name.full
            if stranded := [volume for volume in (*spec.volumes, *spec.shared_volumes) if volume in known.stranded]:
                remedy = "see 'argosy cluster recover --last-copy'"
                found[unit] = f"{unit} needs {stranded[0]}, whose replicated storage has lost servers; {remedy}"
            elif why := lasting_refusal(spec, known.standby, Volumes()):
                found[unit] = f"{unit} cannot run on {known.standby.name} ({why}); change its file, or that machine"
        return found

    def _excused(self, name: str, specs: Sequence[UnitSpec], refused: Collection[str]) -> Iterator[str]:
        parts = self._known.live[name].parts if name in self._known.live else {}
        units = {spec.name.full: spec.name.template or spec.name.full for spec in specs}
        down = {names.parse(unit).template or unit for unit in refused}
        for unit, part in units.items():
            needed = (
                reachable(part, lambda other: parts[other].after + parts[other].requires) if part in parts else set()
            )
            if unit in refused or unit in self._known.ailing or not down.isdisjoint(needed):
                yield unit


def is_undone(app: AppRecord) -> bool:
    """Return whether an application has a release in progress that is not live, and so ends with a takeover."""
    return app.deployment is not None and app.deployment.phase not in (Phase.PRUNING, Phase.REMOVING)
