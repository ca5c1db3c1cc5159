"""Chooses the backup from which each local volume would return after a takeover.  Pure.

The rules are those of ``app restore`` and ``volume restore``. Where these ask whether to take the newest backup or the
last safe one, this takes the safe one, and says so. It also passes over data that the user has discarded since.
"""

from __future__ import annotations

import math
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from kernel.ports.backups import Snapshot
from kernel.ports.warm_copies import WarmCopy

from ..backups import catalog
from ..backups import volume_backups as backups
from ..records import VolumeOperation, VolumePhase
from ..url_passwords import without_password
from ..volumes.usage import contains
from ..wording import format_size
from .records import Lack, Source

#: The snapshots of each repository by its address, or why it cannot be read.
type Listings = Mapping[str, Sequence[Snapshot] | str]


class Rewind(NamedTuple):
    """A restore, by whatever command, which has given a volume earlier data."""

    time: float
    snapshot: str  # the id of the one that has that data, if there is one
    data_time: float | None = None  # of that data, if an earlier restore had kept it


class Holding(NamedTuple):
    """A local volume, as the store knows it."""

    volume: str
    machine: str
    repository: str = ""  # of the volume's own backups
    exclusion: str = ""  # why no backup can hold it
    rewinds: tuple[Rewind, ...] = ()  # the newest first


def rewinds_of(volume: str, operations: Sequence[VolumeOperation]) -> tuple[Rewind, ...]:
    """Return those of a volume, the newest first."""
    ends = {one.id: one.since for one in operations}
    restores = (one for one in operations if one.kind == "restore" and one.phase is VolumePhase.DONE)
    own = (one for one in restores if contains(one.volume, volume))
    found = (Rewind(one.since, one.snapshot_id, ends.get(one.returns)) for one in own)
    return tuple(sorted(found, key=lambda rewind: rewind.time, reverse=True))


class Group(NamedTuple):
    """The local volumes of one application, or a volume outside applications."""

    name: str
    application: str
    holdings: tuple[Holding, ...]
    repository: str = ""  # of the application's backups
    recorded_time: float = 0.0  # of the data in the newest safe backup that the store remembers there
    revision: int = 0  # It grows when a backup ends, and when the credentials change.

    @property
    def repositories(self) -> list[str]:
        """The addresses that may have its backups."""
        return sorted({self.repository, *(holding.repository for holding in self.holdings)} - {""})

    def has_volumes_on(self, machine: str) -> bool:
        """Return whether a machine has any of the volumes."""
        return any(holding.machine == machine for holding in self.holdings)

    def has_news(self, earlier: Group) -> bool:
        """Return whether the copies may have to change. A backup that merely begins is no news."""
        is_alike = self._replace(recorded_time=earlier.recorded_time, revision=earlier.revision) == earlier
        return self.revision > earlier.revision or not is_alike


class _Backup(NamedTuple):
    """A backup of an application, or of one volume."""

    id: str
    time: float
    repository: str
    parts: dict[str, Snapshot]  # by volume
    is_discarded: bool = False  # A rewind has replaced the data that it has.

    @property
    def data_time(self) -> float:
        """When its data was read, which may be long before it was finished."""
        return min((part.time for part in self.parts.values()), default=self.time)

    @property
    def is_safe(self) -> bool:
        """Whether it may be taken unasked."""
        return all(part.unsafe in ("", backups.PAUSES_OFF) for part in self.parts.values())


def sources_of(group: Group, listings: Listings, copies: Mapping[str, WarmCopy]) -> list[Source]:
    """Return the source of each volume in a group. ``copies`` has the finished ones by volume."""
    usable = [
        _Backup(backup.id, backup.time, group.repository, backup.volumes)
        for backup in catalog.backups_of(_from_here(listings, group.repository), group.application)
        if backup.is_complete
    ]
    snapshots = [snapshot for address in group.repositories for snapshot in _from_here(listings, address)]
    found = []
    for holding in group.holdings:
        volume = holding.volume
        spans = dict(_discarded_spans(holding.rewinds, snapshots))
        shared = _marked(usable, spans)
        own = _marked(_own_backups(holding, listings), spans)
        candidates = [backup for backup in shared if volume in backup.parts] + own
        whole = _best(shared)
        if whole is not None and volume in whole.parts and len(whole.parts) > 1:
            # The volumes must be of one instant, unless the user has restored this one to another.
            chosen = _best([whole, *(backup for backup in own if backup.data_time in spans)])
        else:
            chosen = _best(candidates)
        chosen = None if holding.exclusion else chosen
        repository = holding.repository or group.repository
        copy = copies.get(volume)
        discarded = {backup.parts[volume].id for backup in candidates if backup.is_discarded}
        if copy is not None and copy.snapshot in discarded and chosen is not None and not chosen.is_discarded:
            copy = None  # So it is set back.
        source = Source(volume, holding.machine, group.application, repository, copy=copy)
        found.append(_completed(source, group, holding, listings, chosen, candidates))
    return found


def _from_here(listings: Listings, address: str) -> list[Snapshot]:
    """Leave out other clusters' snapshots, which include those that a replaced cluster made after its recovery."""
    listing = listings.get(address, ())
    return [] if isinstance(listing, str) else [snapshot for snapshot in listing if not snapshot.is_foreign]


def _own_backups(holding: Holding, listings: Listings) -> list[_Backup]:
    return [
        _Backup(snapshot.id, snapshot.time, holding.repository, {holding.volume: snapshot})
        for snapshot in _from_here(listings, holding.repository)
        if snapshot.volume == holding.volume and snapshot.is_complete and not (snapshot.series or snapshot.dump)
    ]


def _discarded_spans(rewinds: Iterable[Rewind], snapshots: Sequence[Snapshot]) -> Iterator[tuple[float, float]]:
    """Yield the times between which the present data has no ancestor. A rewind may have undone an earlier one."""
    origin = math.inf
    for rewind in rewinds:
        found = (one.time for one in snapshots if rewind.snapshot and one.id.startswith(rewind.snapshot))
        if rewind.time < origin and (data_time := next(found, rewind.data_time)) is not None:
            origin = data_time
            yield origin, rewind.time


def _marked(found: Iterable[_Backup], spans: Mapping[float, float]) -> list[_Backup]:
    return [
        one._replace(is_discarded=any(start < one.data_time <= end for start, end in spans.items())) for one in found
    ]


def _best(candidates: Iterable[_Backup]) -> _Backup | None:
    whole = [backup for backup in candidates if not any(part.is_damaged for part in backup.parts.values())]
    return max(reversed(whole), key=lambda backup: (not backup.is_discarded, backup.is_safe, backup.time), default=None)


def _completed(
    source: Source,
    group: Group,
    holding: Holding,
    listings: Listings,
    chosen: _Backup | None,
    candidates: list[_Backup],
) -> Source:
    """Add the chosen backup to a source, or else its lack."""
    volume = source.volume
    if holding.exclusion:
        return replace(source, lack=Lack.NO_BACKUP, reason=holding.exclusion)
    addresses = [address for address in (group.repository, holding.repository) if address]
    errors = {address: error for address in addresses if (error := _doubt(address, listings, group))}
    unreadable = "; ".join(errors.values())
    part = chosen.parts[volume] if chosen is not None else None
    if errors and (part is None or (source.copy is not None and source.copy.data_time > part.time)):
        return replace(source, repository=next(iter(errors)), lack=Lack.UNREADABLE, reason=unreadable)
    snapshots = [snapshot for address in addresses for snapshot in _from_here(listings, address)]
    dump = _newer_dump(snapshots, volume, part)
    if dump is not None and (part is None or not part.series):
        advice = f"'argosy volume dump {volume}' prints it"
        return replace(source, lack=Lack.ONLY_DUMP, reason=f"its newest backup is only a dump; {advice}")
    if chosen is None or part is None:
        if source.copy is not None and addresses and not _has_outlived_backups(source.copy, group, snapshots):
            reason = f"{without_password(source.repository)} no longer has a usable backup of it"
            return replace(source, lack=Lack.UNREADABLE, reason=reason)
        reason = f"{without_password(source.repository)} has no usable backup of it from this cluster"
        return replace(source, lack=Lack.NO_BACKUP, reason=reason if addresses else "no backups of it are set up")
    warnings = [backups.warning(replace(part, id=chosen.id)), _about_newer(volume, part, candidates), unreadable]
    newest = WarmCopy(volume, part.id, chosen.id, part.time)
    if source.copy is not None and source.copy.snapshot == part.id:
        newest = replace(newest, size=source.copy.size)
    warning = "; ".join(filter(None, warnings))
    return replace(source, repository=chosen.repository, newest=newest, reason=unreadable, warning=warning)


def _doubt(address: str, listings: Listings, group: Group) -> str:
    """Say why the standby may not see all backups at an address. A directory may be another one on each machine."""
    share = " (a directory must be a share that both servers mount)" if address.startswith(("/", "local:")) else ""
    if isinstance(listing := listings[address], str):
        return f"the standby cannot read {without_password(address)}{share}: {listing}"
    series = catalog.series_of(group.application)
    seen = max((one.time for one in _from_here(listings, address) if one.series == series), default=0.0)
    if address == group.repository and seen < group.recorded_time:
        return f"the standby does not find the newest backup in {without_password(address)}{share}"
    return ""


def _newer_dump(snapshots: Sequence[Snapshot], volume: str, part: Snapshot | None) -> Snapshot | None:
    """Return the volume's newest dump, if the run that made it has saved no files, and no later run has."""
    own = [snapshot for snapshot in snapshots if snapshot.volume == volume and snapshot.is_complete]
    with_files = {snapshot.run for snapshot in own if not snapshot.dump}
    dumps = (snapshot for snapshot in reversed(own) if snapshot.dump and snapshot.run not in with_files)
    return next((dump for dump in dumps if part is None or dump.time > part.time), None)


def _has_outlived_backups(copy: WarmCopy, group: Group, snapshots: Sequence[Snapshot]) -> bool:
    """Return whether retention has deleted a copy's backup, as the application's later ones show.

    An empty repository proves nothing, because it may be the mount point of an absent share.
    """
    later = (backup for backup in catalog.backups_of(snapshots, group.application) if backup.time > copy.data_time)
    is_gone = all(snapshot.id != copy.snapshot for snapshot in snapshots)
    return is_gone and any(backup.is_complete and copy.volume not in backup.volumes for backup in later)


def _about_newer(volume: str, part: Snapshot, candidates: list[_Backup]) -> str:
    """Say why the data is older than the user may expect."""
    latest = max(candidates, key=lambda backup: backup.time)
    if (newer := latest.parts[volume]).time > part.time:
        flaw = next((one.unsafe for one in latest.parts.values() if one.unsafe), "")
        why = f"is unsafe ({flaw})" if flaw else "lacks the application's other volumes"
        why = "has data that a restore or a rollback has replaced" if latest.is_discarded else why
        command = f"argosy volume restore {volume} --snapshot {newer.id[:8]}"
        return f"the newer backup {latest.id[:8]} {why}; '{command}' restores it"
    return ""


def is_outdated(source: Source, now: float) -> bool:
    """Return whether the copy is to be brought up to ``newest``.

    A copy whose backup has been lost is not set back to an earlier one, because it may be all that is left of it.
    """
    if source.newest is None or source.copy is None:
        return source.newest is not None
    return source.copy.snapshot != source.newest.snapshot and not source.newest.data_time < source.copy.data_time <= now


def with_room(sources: Sequence[Source], lost: Container[str], free_bytes: int) -> list[Source]:
    """Mark the volumes of the ``lost`` machines that do not fit together. A volume takes the place of its copy.

    An application starts only with all its volumes, so the room goes to whole ones, the smallest first.
    """
    needs: dict[str, int] = {}
    for source in sources:
        if source.machine in lost and source.newest is not None:
            growth = source.newest.size - (source.copy.size if source.copy is not None else 0)
            name = source.application or source.volume
            needs[name] = needs.get(name, 0) + max(0, growth)
    reasons = {}
    for name, needed in sorted(needs.items(), key=lambda pair: pair[1]):
        if needed > max(0, free_bytes):
            reasons[name] = f"{name} needs {format_size(needed)} more, and {format_size(max(0, free_bytes))} are left"
        else:
            free_bytes -= needed
    return [
        replace(source, lack=Lack.NO_ROOM, reason=reason)
        if source.machine in lost and source.newest and (reason := reasons.get(source.application or source.volume))
        else source
        for source in sources
    ]
