"""Which volumes of a release are replicated, and what its plan says about them.  Pure.

The host decides this, not the files: so they are the same on every cluster, and no rollback changes a volume's kind.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from ...records import StorageChoice
from ...storage.ledger import Ledger, first_size
from ...storage.volumes import ReplicatedVolume
from ...unitfile.spec import UnitSpec
from ...volumes.usage import Volumes
from ...wording import format_size
from ..project import scoped
from . import storage_choices as choices

#: The most replicated volumes that one release creates.
NEW_MAX = 50
_SLOWER = (
    "replicated volumes survive the loss of a machine, and synced writes to them are several times slower; "
    "'x-argosy: {storage: local}' in a new volume (VolumeStorage=NAME local) keeps it on one machine"
)


@dataclass(slots=True)
class Replication:
    """The records that are written with a release, and the lines of its plan."""

    records: dict[str, ReplicatedVolume] = field(default_factory=dict)
    #: the replicated volumes that have data already
    existing: dict[str, ReplicatedVolume] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)


def share_excess(application: str, replication: Replication, ledger: Ledger) -> str:
    """Why only an administrator may create these volumes; empty if the application stays within half of the room."""
    if ledger.cluster is None or replication.refusals or replication.records.keys() <= ledger.volumes.keys():
        return ""
    own = {volume: one for volume, one in ledger.volumes.items() if volume.startswith(scoped(application, ""))}
    size = sum(one.size for one in (own | replication.records).values())
    room = ledger.cluster.room
    if size <= room // 2:
        return ""
    return (
        f"the volumes of {application} would have {format_size(size)} of the storage's {format_size(room)}; "
        "only administrators can give an application more than half, so ask one, or set smaller sizes"
    )


class Replicator:
    """Makes the :class:`Replication` of one release.  ``found``: volumes with data that only their machines know of."""

    def __init__(self, specs: Sequence[UnitSpec], ledger: Ledger, known: Volumes, found: Collection[str]) -> None:
        self._users = choices.users_of(specs)
        self._ledger = ledger
        self._known = known
        self._found = found
        self._new: dict[str, StorageChoice] = {}
        self._result = Replication()

    def decide(self, unique: str) -> Replication:
        """``unique`` becomes a part of the new volumes' names in the storage."""
        for volume, users in sorted(self._users.items()):
            lines = choices.asked(volume, users)
            if len(lines) > 1:
                self._result.refusals.append(f"the units of the volume {volume} disagree about its storage")
            elif (record := self._ledger.active(volume)) is not None:
                self._keep(volume, record)
            elif (is_asked := any(line.kind != "local" for line in lines)) or self._ledger.cluster is not None:
                self._sort(volume, is_asked)
        self._create(unique)
        return self._result

    def _keep(self, volume: str, record: ReplicatedVolume) -> None:
        result = self._result
        users = self._users[volume]
        choice = choices.choose(volume, users)
        if record.name in self._ledger.created:
            result.existing[volume] = record
        if why := choices.obstacle(volume, self._users):
            result.refusals.append(f"the volume {volume} is replicated, but {why}; 'argosy volume localize' it first")
        for line in choices.asked(volume, users):
            if line.kind != record.kind:
                then = "" if line.kind == "local" else ", then 'argosy volume replicate',"
                result.warnings.append(
                    f"{volume} stays a {record.kind} volume; 'argosy volume localize {volume}'{then} converts it"
                )
        if choice.size > record.size:
            how = f"'argosy volume resize {volume} {format_size(choice.size)}' grows it"
            result.warnings.append(f"{volume} keeps its size of {format_size(record.size)}; {how}")
        # Once an administrator has chosen a default, that applies only to new volumes.
        is_meant = any(line.sync is not None for line in choices.asked(volume, users))
        if choice.sync != record.sync and (
            is_meant or (cluster := self._ledger.cluster) is None or cluster.default_sync is None
        ):
            record = result.records[volume] = replace(record, sync=choice.sync)
            result.warnings.append(f"{volume} changes 'sync' when it is next mounted, after all its units have stopped")
        self._describe(volume, record, "is")

    def _sort(self, volume: str, is_asked: bool) -> None:
        result = self._result
        known = self._known
        is_expected = known.is_awaited(volume) or any(not one.phase.is_over for one in known.operations(volume))
        if why := choices.why_local(volume, self._users):
            if is_asked:
                result.refusals.append(f"the volume {volume} cannot be replicated: {why}")
            result.notes.append(f"{volume} is not replicated: {why}")
        elif known.copies(volume) or volume in self._found:
            lines = result.warnings if is_asked else result.notes
            lines.append(f"{volume} exists, and stays on one machine; 'argosy volume replicate {volume}' converts it")
        elif volume in self._ledger.volumes and not is_expected:
            result.refusals.append(f"an earlier volume {volume} is still being deleted; try again")
        elif not is_expected:
            self._new[volume] = choices.choose(volume, self._users[volume], self._ledger.cluster)

    def _create(self, unique: str) -> None:
        result = self._result
        sizes = [choice.size for choice in self._new.values()]
        if not sizes:
            return
        default = first_size(self._ledger.free - sum(sizes), sizes.count(0))
        new = {name: choices.record_of(name, unique, one, one.size or default) for name, one in self._new.items()}
        if len(new) > NEW_MAX:
            result.refusals.append(f"new_volumes_max: a release creates at most {NEW_MAX} replicated volumes")
        elif why := self._ledger.creation_refusal(new.values()):
            result.refusals.append(
                f"{', '.join(list(new)[:5])} cannot be created: {why}; 'storage: local' avoids the replicated storage"
            )
        for volume, record in new.items():
            self._describe(volume, record, "becomes")
        result.records |= new
        result.notes.append(_SLOWER)
        if any(not one.sync and not choices.holds_database(name, self._users[name]) for name, one in new.items()):
            result.notes.append(choices.UNSYNCED)

    def _describe(self, volume: str, record: ReplicatedVolume, verb: str) -> None:
        result = self._result
        users = self._users[volume]
        size = format_size(record.size)
        if record.grows:
            size += ", growing as it fills"
        writes = "every write waits for replication" if record.sync else "only synced writes wait for replication"
        result.notes.append(f"{volume} {verb} a replicated {record.kind} volume ({size}); {writes}")
        templates = [spec.name.template for spec in users if spec.name.template]
        if choices.holds_database(volume, users):
            if record.kind == "shared":
                result.warnings.append(f"{volume} is shared, so two servers can open its database; use a block volume")
        elif record.kind == "block" and len(templates) > len(set(templates)):
            result.notes.append(
                f"the replicas that mount {volume} run on one machine; if it holds uploads and no SQLite database, "
                "'x-argosy: {storage: shared}' lets them spread"
            )
