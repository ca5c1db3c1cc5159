"""Volumes: which ones a unit uses, which machine has them, and where the unit may run because of that.

A volume has its name in the engine (``pgdata``), a state directory its path (``/var/lib/shop``).  A
unit stays with the data that it has written.  Another unit that uses the same volume runs on the
same machine; an instance of the same template may start a copy of its own elsewhere.  Pure.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager

from ..records import STORAGE_ID, VolumeCopy, VolumeOperation, VolumePhase
from ..storage.volumes import ReplicatedVolume
from ..unitfile import names
from ..unitfile.spec import UnitSpec
from ..unitfile.volumes import STATE_ROOT, mounted_volumes
from . import host_paths, old_copies

#: What the services of backups run.
BACKUP_PROGRAM = "argosy-backup"
#: The most volumes of one unit that are certain to fit into the transaction that places it.
UNIT_VOLUMES_MAX = 120
#: With more, no version could ever place it.
_PLACEABLE_MAX = 125
#: The maximum number of machines that one refusal names.
_NAMED_MAX = 3
#: Seconds after an operation for which capacity stays reserved for the units that it has stopped.
_RETURN_S = 60.0
_DOINGS = {"move": "is being moved to", "restore": "is being restored on", "import": "is being imported on"}
_NAME = re.compile(rf"[A-Za-z0-9][A-Za-z0-9_.-]*|{STATE_ROOT}(/(?!\.\.?(/|$))[^/\0]+)+")


def check_name(volume: str) -> None:
    """Raise ``ValueError`` unless this can be the name of a volume."""
    if not _NAME.fullmatch(volume):
        raise ValueError(f"{volume!r} is not a volume: expected a name like pgdata, or a path like {STATE_ROOT}/shop")


def excess(spec: UnitSpec) -> str:
    """Why a unit could never be placed; empty if it has few enough volumes."""
    if (count := len(spec.volumes)) <= _PLACEABLE_MAX:
        return ""
    return f"unit_volumes_max: {spec.name.full} has {count} volumes; reduce them to {UNIT_VOLUMES_MAX}"


def asked_for(spec: UnitSpec) -> list[str]:
    """The volumes that a unit's file wants replicated."""
    return [one.volume for one in spec.volume_storage if one.kind != "local"]


def contains(outer: str, inner: str) -> bool:
    """Whether a volume equals another one, or is a state directory that contains it."""
    return inner == outer or inner.startswith(outer + "/")


def folder_of(source: str, folders: Mapping[str, str]) -> str:
    """Where a volume, or a path in a state directory, is mounted; empty if it is not replicated."""
    source = outer = posixpath.normpath(source)
    while outer and outer not in folders:
        outer = outer.rpartition("/")[0]
    return folders[outer] + source[len(outer) :] if outer else ""


class Volumes:
    """Which machines have which volumes, and the operations on them."""

    def __init__(self) -> None:
        self._copies: dict[str, dict[str, VolumeCopy]] = {}  # by volume, then by machine
        self._homes: dict[tuple[str, str], str] = {}  # by volume and unit: the machine with that unit's data
        self._operations: dict[str, list[VolumeOperation]] = {}  # by volume
        self._operations_on: dict[str, list[VolumeOperation]] = {}  # by machine
        self._all_operations: list[VolumeOperation] = []
        self._outdated: dict[tuple[str, str], str] = {}  # by volume and machine: the old copy that still has its name
        self._with_path_volumes: set[str] = set()  # applications that have had one; it spares all others a search
        #: the active replicated volumes
        self.replicated: dict[str, ReplicatedVolume] = {}
        #: the volumes that are marked as replicated, each with the units that its marker lists
        self.markers: dict[str, frozenset[str]] = {}

    def set_replicated(self, volume: str, record: ReplicatedVolume | None) -> None:
        """Set the record of a replicated volume, or remove it (None)."""
        if record is not None and record.is_active:
            self.replicated[volume] = record
            self._note_path_volume(volume)
        else:
            self.replicated.pop(volume, None)

    def kind(self, volume: str) -> str:
        """``block``, ``shared`` or ``local``."""
        record = self.replicated.get(volume)
        return record.kind if record is not None else "local"

    def fixed(self, spec: UnitSpec) -> tuple[str, ...]:
        """The volumes that tie a unit to their machine."""
        return tuple([one for one in spec.volumes if one not in spec.movable_volumes and one not in self.replicated])

    def mounts(self, spec: UnitSpec) -> tuple[str, ...]:
        """The replicated volumes that a unit needs mounted.  A global unit has local ones, unless it asks."""
        if not self.replicated or not (spec.volumes or spec.volume_storage):
            return ()
        if any(command.words[0] == BACKUP_PROGRAM for command in spec.exec_start):  # it needs a machine with access
            return tuple([volume for volume in spec.with_volumes if self.kind(volume) == "shared"])
        own = {*spec.volumes, *asked_for(spec)}
        return tuple([volume for volume in mounted_volumes(spec) if volume in own and volume in self.replicated])

    def copies(self, volume: str) -> dict[str, VolumeCopy]:
        """A volume's copies by machine; callers must not modify the result."""
        return self._copies.get(volume, {})

    def exists(self, volume: str) -> bool:
        """Return whether a machine or the replicated storage has a volume."""
        return volume in self._copies or volume in self.replicated

    def of_path(self, path: str) -> list[str]:
        """Return the volumes that have replaced a host path, in any application."""
        named = (host_paths.volume_of(application, path) for application in sorted(self._with_path_volumes))
        return list(filter(self.exists, named))

    def home(self, volume: str, unit: str) -> str:
        """The machine that has a unit's data in a volume; empty if there is none yet."""
        return self._homes.get((volume, unit), "")

    def on(self, machine: str) -> list[str]:
        """The volumes that a machine has."""
        return [volume for volume, copies in self._copies.items() if machine in copies]

    def would_join(self, spec: UnitSpec, volume: str, machine: str) -> bool:
        """Whether a unit without data in a volume has to use a machine's copy of it."""
        copies = self.copies(volume)
        is_new = not self.home(volume, spec.name.full)
        return is_new and list(copies) == [machine] and self._must_join(spec, volume, copies)

    def _must_join(self, spec: UnitSpec, volume: str, copies: dict[str, VolumeCopy]) -> bool:
        return volume in self.replicated or not _is_of_instances(spec, volume, copies)

    def set(self, volume: str, machine: str, copy: VolumeCopy | None) -> set[str]:
        """Set a machine's copy of a volume, or remove it (None); returns the units that have data in it."""
        if machine == STORAGE_ID:
            self.markers.pop(volume, None)
            if copy is not None:
                self.markers[volume] = frozenset(copy.units)
            return set()
        copies = self._copies.setdefault(volume, {})
        before = copies.pop(machine, None)
        self._outdated.pop((old_copies.former_name(before), machine), None)
        if former := old_copies.former_name(copy):
            self._outdated[former, machine] = volume
        for unit in before.units if before is not None else ():
            if self.home(volume, unit) == machine:
                del self._homes[volume, unit]
        if copy is not None:
            copies[machine] = copy
            self._note_path_volume(volume)
            self._homes.update(dict.fromkeys(((volume, unit) for unit in copy.units), machine))
        if not copies:
            del self._copies[volume]
        return {unit for one in (before, copy) if one is not None for unit in one.units}

    @contextmanager
    def without(self, volumes: Mapping[str, Iterable[str]]) -> Iterator[None]:
        """Pretend that machines do not have these volumes."""
        hidden = [(one, machine, self.copies(one)[machine]) for machine in volumes for one in volumes[machine]]
        for volume, machine, _ in hidden:
            self.set(volume, machine, None)
        try:
            yield
        finally:
            for volume, machine, copy in hidden:
                self.set(volume, machine, copy)

    def awaits_renaming(self, volume: str, machine: str) -> bool:
        """Whether this is the former or the new name of an old copy that a machine has not set aside yet."""
        return (volume, machine) in self._outdated or bool(old_copies.former_name(self.copies(volume).get(machine)))

    def bind(self, spec: UnitSpec, machine: str, name: str) -> dict[str, VolumeCopy]:
        """Give a unit's volumes a home on a machine of this name, unless they have one; returns the changed copies."""
        unit = spec.name.full
        bound = {}
        for volume in spec.volumes:
            if self.kind(volume) == "block" and self.copies(volume) and machine not in self.copies(volume):
                continue  # it has just moved, and the unit follows
            if not self.home(volume, unit) and self.kind(volume) != "shared":
                copy = self.copies(volume).get(machine) or VolumeCopy(name, (), is_home=self.kind(volume) == "block")
                bound[volume] = copy.with_unit(unit)
                self.set(volume, machine, bound[volume])
        return bound

    def set_operations(self, operations: Iterable[VolumeOperation]) -> None:
        """Replace the known operations with the stored ones."""
        self._operations = {}
        self._operations_on = {}
        self._all_operations = sorted(operations, key=lambda operation: operation.began)
        for operation in self._all_operations:
            for volume in operation.volumes:
                self._operations.setdefault(volume, []).append(operation)
            for machine in {operation.source, operation.target}:
                self._operations_on.setdefault(machine, []).append(operation)

    def all_operations(self) -> list[VolumeOperation]:
        """The stored operations, the newest last."""
        return self._all_operations

    def operations(self, volume: str) -> list[VolumeOperation]:
        """The stored operations on a volume, the newest last."""
        return self._operations.get(volume, [])

    def is_home(self, spec: UnitSpec, machine: str) -> bool:
        """Whether a unit has data on a machine."""
        return any(self.home(volume, spec.name.full) == machine for volume in spec.volumes)

    def has_left(self, spec: UnitSpec, machine: str) -> bool:
        """Whether a unit's data is on other machines than this one."""
        return any(self.home(volume, spec.name.full) for volume in spec.volumes) and not self.is_home(spec, machine)

    def was_stopped(self, spec: UnitSpec, machine: str, since: float) -> bool:
        """Whether an operation that was running at that time, or later, took a unit off the machine with its data."""
        return self.is_home(spec, machine) and any(
            operation.since >= since and spec.name.full in operation.placed
            for operation in self._operations_on.get(machine, ())
        )

    def expected(self, machine: str, now: float) -> list[str]:
        """Units that an operation brings to a machine, or may bring back."""
        found: list[str] = []
        for operation in self._operations_on.get(machine, ()):
            home = operation.target if operation.phase is VolumePhase.DONE else operation.source
            if not operation.phase.is_over or (machine == home and now - operation.since < _RETURN_S):
                found += operation.placed
        return found

    def is_awaited(self, volume: str) -> bool:
        """Whether no machine has a volume, and the last attempt to restore it has failed."""
        operations = self.operations(volume)
        return bool(operations) and is_awaited(operations[-1]) and not self.copies(volume)

    def refusal(self, spec: UnitSpec, machine: str) -> str:
        """Why a unit may not run on a machine: its data is elsewhere, or is being written; empty if it may."""
        if why := self._replicated_refusal(spec) or self._stale_refusal(spec):
            return why
        for volume in spec.volumes:
            if self.deletes_original(volume, machine):
                return f"its volume {volume} is replicated now, and the local one is being deleted"
            if self.kind(volume) == "shared":
                continue
            copies = self.copies(volume)
            home = self.home(volume, spec.name.full)
            if copies and (home or self._must_join(spec, volume, copies)):
                homes = {home: copies[home]} if home else copies
                if machine not in homes:
                    there = sorted(copy.machine for copy in homes.values())[:_NAMED_MAX]
                    return f"its volume {volume} is on {', '.join(there)}"
            if why := self._busy(volume, machine):
                return f"its volume {volume} {why}"
        return ""

    def _stale_refusal(self, spec: UnitSpec) -> str:
        """No release mounts a directory that a volume has replaced, but a unit can be given such a file by hand."""
        if spec.application not in self._with_path_volumes:
            return ""
        for path in host_paths.mounted_by(spec):
            if (volume := host_paths.volume_of(spec.application, path)) in self._copies or volume in self.replicated:
                return f"it mounts {path}, whose data has moved to the volume {volume}; deploy the application again"
        return ""

    def _note_path_volume(self, volume: str) -> None:
        if host_paths.path_of(volume):
            self._with_path_volumes.add(volume.partition(".")[0])

    def deletes_original(self, volume: str, machine: str) -> bool:
        """Whether a machine still deletes what was replicated.  A unit would lose its mount with that directory."""
        return any(
            one.conversion == "replicate" and one.phase is VolumePhase.DONE and machine in one.leftovers
            for one in self.operations(volume)
        )

    def _replicated_refusal(self, spec: UnitSpec) -> str:
        for volume in self.mounts(spec):
            if self.replicated[volume].held_by:
                return f"its volume {volume} is being restored or converted"
            if self.kind(volume) == "block" and (spec.is_global or volume in spec.shared_volumes):
                return f"its volume {volume} is a block volume, which only one machine can mount"
        return ""

    def departure(self, spec: UnitSpec, machine: str) -> str:
        """Which of a unit's volumes on a machine is being moved or restored; empty if none is."""
        for volume in spec.volumes:
            if self.kind(volume) == "block" and self.home(volume, spec.name.full) not in ("", machine):
                return f"its volume {volume} has moved"
            if self.home(volume, spec.name.full) == machine and (why := self._busy(volume, machine)):
                return f"its volume {volume} {why}"
        return ""

    def _busy(self, volume: str, machine: str) -> str:
        """What prevents units from using a volume on a machine, or from creating it there."""
        copies = self.copies(volume)
        operations = self.operations(volume)
        running = [operation for operation in operations if not operation.phase.is_over]
        does = _doing(running[-1]) if running else _DOINGS["move"]
        if self.awaits_renaming(volume, machine):
            return "waits there until an old copy is set aside"
        if machine in copies and copies[machine].emptied and not running:
            return "is incomplete; repeat its restore with --in-place"
        if machine in copies:
            return f"{does} {copies[machine].target}" if copies[machine].target else ""
        if running and not copies:
            return f"{does} {running[-1].target_name}"
        if self.is_awaited(volume):
            return "could not be restored"
        for operation in self._operations_on.get(machine, ()):
            if any(contains(outer, volume) for outer in operation.volumes):
                if not operation.phase.is_over:
                    return f"{_doing(operation)} {operation.target_name}"
                if machine in operation.leftovers:
                    return "is being deleted there"
        return ""


def _doing(operation: VolumeOperation) -> str:
    return "is being converted on" if operation.conversion else _DOINGS[operation.kind]


def is_awaited(operation: VolumeOperation) -> bool:
    """Whether the restore of a volume that no machine had has failed, and the operator has not abandoned it."""
    return operation.awaited and operation.phase is VolumePhase.FAILED


def _is_of_instances(spec: UnitSpec, volume: str, copies: dict[str, VolumeCopy]) -> bool:
    """Whether the first user of a volume was an instance of the unit's template, which does not ask to join it.

    Only applications ask: 0.2.0 let such instances have their own copies, whatever ``WithVolumes=`` said.
    """
    if spec.application and volume in spec.with_volumes:
        return False
    first = next(iter(copies.values())).units
    return bool(spec.name.template and first) and names.parse(first[0]).template == spec.name.template


class Links:
    """Volumes that belong on one machine, because a unit uses them together."""

    def __init__(self, specs: Iterable[UnitSpec]) -> None:
        self._users: dict[str, dict[str, UnitSpec]] = {}  # by volume and name: units with several volumes
        for spec in specs:
            self.add(spec)

    def add(self, spec: UnitSpec) -> None:
        """Note a unit."""
        for volume in spec.volumes if len(spec.volumes) > 1 else ():
            self._users.setdefault(volume, {})[spec.name.full] = spec

    def remove(self, spec: UnitSpec) -> None:
        """Forget a unit."""
        for volume in spec.volumes if len(spec.volumes) > 1 else ():
            del self._users[volume][spec.name.full]
            if not self._users[volume]:
                del self._users[volume]

    def machines(self, spec: UnitSpec, volumes: Volumes) -> set[str]:
        """The machines with volumes that other units need beside those that this unit is about to create."""
        found: set[str] = set()
        todo = [volume for volume in spec.volumes if not volumes.copies(volume)]
        seen = set(todo)
        visited = set[str]()
        while todo:
            for user in self._users.get(todo.pop(), {}).values():
                if user.name.full in visited:
                    continue
                visited.add(user.name.full)
                if spec.name.template and spec.name.template in (user.name.template, user.name.full):
                    continue  # each instance has its own copy of a volume that they all name
                for volume in set(user.volumes) - seen:
                    seen.add(volume)
                    home = volumes.home(volume, user.name.full)
                    found.update([home] if home else volumes.copies(volume))
                    if not volumes.copies(volume):
                        todo.append(volume)
        return found
