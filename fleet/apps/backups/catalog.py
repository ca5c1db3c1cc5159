"""Finds an application's backups among the snapshots of a repository, and the snapshots that none needs.  Pure.

A backup has a snapshot for each volume, one for each pushed image, which backups share, and one with its manifest.
The manifest is written last, so a backup exists only if it was finished.  Its tags name the other snapshots.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct

from kernel.backups import Snapshot

#: In the place of a volume's name; no volume can have these.
MANIFEST, IMAGE = ":manifest", ":image"
_PART_TAG, _RELEASE_TAG, _OMITS_TAG = "argosy-part=", "argosy-release=", "argosy-omits-data"
#: Seconds after which a snapshot without a manifest cannot belong to a backup that is still being made.
ORPHAN_S = 2 * 24 * 3600.0


class AppBackup(Struct, frozen=True):
    """A backup of an application."""

    id: str  # of the manifest's snapshot
    time: float
    release: int
    parts: list[Snapshot]
    is_complete: bool  # False: one of its snapshots was deleted
    omits_data: bool  # its manifest names data that is not in a volume

    @property
    def volumes(self) -> dict[str, Snapshot]:
        """The snapshot with the files of each volume."""
        return {one.volume: one for one in self.parts if one.volume != IMAGE and not one.dump}

    @property
    def unsafe(self) -> str:
        """Why it may not restore consistently; empty if each volume is of one instant."""
        if not self.is_complete:
            return "parts of it were deleted from the repository"
        return next((f"{volume}: {one.unsafe}" for volume, one in self.volumes.items() if one.unsafe), "")


def series_of(application: str) -> str:
    """The series of all snapshots of an application; ``volume backup`` deletes none of them."""
    return f"app-{application}"


def image_tag(digest: str) -> str:
    """The tag of an image's snapshot."""
    return f"argosy-image={digest}"


def manifest_tags(release: int, parts: Iterable[Snapshot], omits_data: bool) -> list[str]:
    """The tags of a manifest's snapshot."""
    return [f"{_RELEASE_TAG}{release}", *[_OMITS_TAG] * omits_data, *(_PART_TAG + _key(one) for one in parts)]


def _key(part: Snapshot) -> str:
    """What identifies a part even after ``restic copy``, which changes ids."""
    return f"{part.run}/{part.volume}/{part.dump}".replace(",", "_")  # a comma separates tags


def backups_of(snapshots: Sequence[Snapshot], application: str) -> list[AppBackup]:
    """An application's backups, the newest last."""
    own = [one for one in snapshots if one.series == series_of(application) and one.is_complete]
    parts = {_key(one): one for one in own}
    return [_backup(one, parts) for one in own if one.volume == MANIFEST]


def _backup(manifest: Snapshot, parts: Mapping[str, Snapshot]) -> AppBackup:
    keys = _values(manifest, _PART_TAG)
    release = next((int(text) for text in _values(manifest, _RELEASE_TAG) if text.isdecimal()), 0)
    found = [parts[key] for key in keys if key in parts]
    return AppBackup(manifest.id, manifest.time, release, found, len(found) == len(keys), _OMITS_TAG in manifest.tags)


def _values(snapshot: Snapshot, prefix: str) -> list[str]:
    return [tag.removeprefix(prefix) for tag in snapshot.tags if tag.startswith(prefix)]


def choose(snapshots: Sequence[Snapshot], application: str, wanted: str) -> AppBackup:
    """The backup whose id begins with ``wanted``, or the latest unless a safer one exists; raises ``ValueError``."""
    backups, listing = backups_of(snapshots, application), f"'argosy app backups {application} REPOSITORY' lists them"
    if not backups:
        others = sorted({one.series.removeprefix(series_of("")) for one in snapshots if one.volume == MANIFEST})
        only = f", only of {', '.join(others[:10])}" if others else "; 'argosy volume restore' reads those of volumes"
        raise ValueError(f"the repository has no backup of the application {application}{only}")
    found = backups[-1:] if wanted == "latest" else [one for one in backups if one.id.startswith(wanted)]
    if len(found) != 1:
        raise ValueError(f"{'several backups begin with' if found else 'there is no backup'} {wanted}; {listing}")
    backup, safe = found[0], [one for one in backups if not one.unsafe]
    if not backup.is_complete:
        raise ValueError(f"backup {backup.id[:8]}: {backup.unsafe}; choose another with --snapshot, {listing}")
    if wanted == "latest" and backup.unsafe and safe:
        raise ValueError(
            f"the latest backup of {application} is unsafe ({backup.unsafe}): --snapshot {safe[-1].id[:8]} restores "
            f"the last safe one, and --snapshot {backup.id[:8]} the latest"
        )
    return backup


def expired(snapshots: Sequence[Snapshot], application: str, keep: int, now: float) -> list[Snapshot]:
    """The snapshots that neither the last ``keep`` backups need, nor the last safe one."""
    backups = backups_of(snapshots, application)
    needed = _ids([*backups[-keep:], *[one for one in backups if not one.unsafe][-1:]])
    known = _ids(backups)
    own = (one for one in snapshots if one.series == series_of(application) and one.id not in needed)
    return [one for one in own if one.id in known or now - one.time > ORPHAN_S]


def _ids(backups: list[AppBackup]) -> set[str]:
    return {backup.id for backup in backups} | {part.id for backup in backups for part in backup.parts}
