"""Finds an application's backups among the snapshots of a repository, and the snapshots that none needs.  Pure.

A backup has a snapshot for each volume, one for each pushed image, which backups share, and one with its manifest.
The manifest is written last, so a backup exists only if it was finished.  Its tags name the other snapshots.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec import Struct

from kernel.ports.backups import AHEAD, DAMAGED, Snapshot

from . import policy as backup_policy
from .policy import Candidate, Policy
from .volume_backups import MIGRATION_TAG, origin

#: In the place of a volume's name; no volume can have these.
MANIFEST = ":manifest"
IMAGE = ":image"
_PART_TAG = "argosy-part="
_RELEASE_TAG = "argosy-release="
_OMITS_TAG = "argosy-omits-data"
_APART_TAG = "argosy-apart"
_WAY_BACK_TAG = "argosy-way-back="
_BEFORE_RELEASE_TAG = "argosy-before-release="
#: How many of the backups that releases have made stay in any case, and for how many days unless a rule says more.
RELEASE_BACKUPS_KEPT = 10
RELEASE_BACKUP_DAYS = 7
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
    cluster: str = ""  # the id of the cluster that made it; versions before 0.5.0 did not record that
    is_own: bool = False  # this cluster made it
    is_damaged: bool = False  # a check of the repository has found that some of its data is lost
    missing: tuple[str, ...] = ()  # the volumes whose snapshots were deleted
    is_apart: bool = False  # its replicated volumes are known not to be of one moment
    failed_migration: int = 0  # it is *marked*: it was made in the window that this release had left open
    is_inherited: bool = False  # this cluster made it before a recovery
    is_ahead: bool = False  # it is dated in the future
    before_release: int = 0  # the release that has waited for it

    @property
    def is_from_here(self) -> bool:
        """Whether this cluster made it, under its present id or an earlier one."""
        return self.is_own or self.is_inherited

    @property
    def volumes(self) -> dict[str, Snapshot]:
        """The snapshot with the files of each volume."""
        return {one.volume: one for one in self.parts if one.volume != IMAGE and not one.dump}

    @property
    def unsafe(self) -> str:
        """Why it may not restore consistently; empty if each volume is of one instant."""
        if not self.is_complete:
            return "parts of it were deleted from the repository"
        if self.is_damaged:
            return DAMAGED
        if self.is_ahead:
            return AHEAD
        return next((f"{volume}: {one.unsafe}" for volume, one in self.volumes.items() if one.unsafe), "")


def series_of(application: str) -> str:
    """The series of all snapshots of an application; ``volume backup`` deletes none of them."""
    return f"app-{application}"


def application_of(series: str) -> str:
    """The reverse of :func:`series_of`; empty for any other series."""
    return series.removeprefix(series_of("")) if series.startswith(series_of("")) else ""


def image_tag(digest: str) -> str:
    """The tag of an image's snapshot."""
    return f"argosy-image={digest}"


def migration_tag(release: int) -> str:
    """The tag that marks a backup from the maintenance window of a failed release."""
    return f"{MIGRATION_TAG}{release}"


def before_release_tag(release: int) -> str:
    """The tag of a manifest that was saved while a release waited for it."""
    return f"{_BEFORE_RELEASE_TAG}{release}"


def manifest_tags(release: int, parts: Iterable[Snapshot], omits_data: bool, is_apart: bool = False) -> list[str]:
    """The tags of a manifest's snapshot."""
    flags = [tag for tag, is_set in ((_OMITS_TAG, omits_data), (_APART_TAG, is_apart)) if is_set]
    return [f"{_RELEASE_TAG}{release}", *flags, *(_PART_TAG + _key(part) for part in parts)]


def _key(part: Snapshot) -> str:
    """What identifies a part even after ``restic copy``, which changes ids."""
    return f"{part.run}/{part.volume}/{part.dump}".replace(",", "_")  # a comma separates tags


def named_parts(snapshots: Sequence[Snapshot]) -> list[Snapshot]:
    """The snapshots that a manifest names, which it does only after their success."""
    keys = {key for one in snapshots if one.volume == MANIFEST for key in _values(one, _PART_TAG)}
    # A run that repeats an upload leaves several snapshots with one key.
    return list({key: one for one in snapshots if (key := _key(one)) in keys}.values())


def backups_of(snapshots: Sequence[Snapshot], application: str) -> list[AppBackup]:
    """An application's backups, the newest last."""
    own = [one for one in snapshots if one.series == series_of(application) and one.is_complete]
    parts = {_key(one): one for one in own}
    return [_backup(one, parts) for one in own if one.volume == MANIFEST]


def _backup(manifest: Snapshot, parts: Mapping[str, Snapshot]) -> AppBackup:
    keys = _values(manifest, _PART_TAG)
    release = _number(manifest, _RELEASE_TAG)
    found = [parts[key] for key in keys if key in parts]
    return AppBackup(
        id=manifest.id,
        time=manifest.time,
        release=release,
        parts=found,
        is_complete=len(found) == len(keys),
        omits_data=_OMITS_TAG in manifest.tags,
        cluster=manifest.cluster,
        is_own=manifest.is_own,
        is_inherited=manifest.is_inherited,
        is_ahead=manifest.unsafe == AHEAD,
        is_damaged=any(one.is_damaged for one in (manifest, *found) if not one.dump),  # a restore does not read dumps
        missing=tuple(key.partition("/")[2].rstrip("/") for key in keys if key not in parts),
        is_apart=_APART_TAG in manifest.tags,
        failed_migration=_number(manifest, MIGRATION_TAG),
        before_release=_number(manifest, _BEFORE_RELEASE_TAG),
    )


def _number(snapshot: Snapshot, prefix: str) -> int:
    return next((int(text) for text in _values(snapshot, prefix) if text.isdecimal()), 0)


def _values(snapshot: Snapshot, prefix: str) -> list[str]:
    return [tag.removeprefix(prefix) for tag in snapshot.tags if tag.startswith(prefix)]


def choose(snapshots: Sequence[Snapshot], application: str, wanted: str) -> AppBackup:
    """The backup whose id begins with ``wanted``, or the latest unless a safer one exists; raises ``ValueError``.

    If this cluster has made backups, another cluster's is never the latest.
    """
    backups = backups_of(snapshots, application)
    listing = f"'argosy app backups {application} REPOSITORY' lists them"
    if not backups:
        others = sorted({one.series.removeprefix(series_of("")) for one in snapshots if one.volume == MANIFEST})
        only = f", only of {', '.join(others[:10])}" if others else "; 'argosy volume restore' reads those of volumes"
        raise ValueError(f"the repository has no backup of the application {application}{only}")
    if wanted == "latest" and any(one.is_from_here for one in backups):
        backups = [one for one in backups if one.is_from_here or not one.cluster]
    found = backups[-1:] if wanted == "latest" else [one for one in backups if one.id.startswith(wanted)]
    if len(found) != 1:
        raise ValueError(f"{'several backups begin with' if found else 'there is no backup'} {wanted}; {listing}")
    backup = found[0]
    safe = [one for one in backups if not one.unsafe]
    if not backup.is_complete:
        raise ValueError(f"backup {backup.id[:8]}: {backup.unsafe}; choose another with --snapshot, {listing}")
    if wanted == "latest" and backup.unsafe and safe:
        raise ValueError(
            f"the latest backup of {application} is unsafe ({backup.unsafe}): --snapshot {safe[-1].id[:8]} restores "
            f"the last safe one, and --snapshot {backup.id[:8]} the latest"
        )
    return backup


def predecessor(backups: Sequence[AppBackup]) -> AppBackup | None:
    """Return the last usable backup of another cluster that had stopped making them when this one began."""
    began = next((backup.time for backup in backups if backup.is_from_here), math.inf)
    foreign = [backup for backup in backups if backup.cluster and not backup.is_from_here]
    active = {backup.cluster for backup in foreign if backup.time > began}
    usable = [backup for backup in foreign if backup.cluster not in active and _candidate(backup).is_usable]
    return next(reversed([backup for backup in usable if not backup.unsafe] or usable), None)


def last_unmarked(backups: Sequence[AppBackup], marked: AppBackup) -> AppBackup | None:
    """The last usable backup that the cluster of a marked one has made before the failed migration."""
    earlier = (one for one in reversed(backups) if one.time <= marked.time and _have_one_origin(one, marked))
    return next((one for one in earlier if not one.failed_migration and _candidate(one).is_usable), None)


def _have_one_origin(first: AppBackup, second: AppBackup) -> bool:
    return first.cluster == second.cluster or (first.is_from_here and second.is_from_here)


def about_origin(snapshots: Sequence[Snapshot], application: str, chosen: AppBackup) -> list[str]:
    """For whoever restores a backup: which cluster made it, and which others have backups of the application."""
    newest = {one.cluster: one for one in backups_of(snapshots, application) if one.cluster}
    others = [one for one in newest.values() if not _have_one_origin(one, chosen)]
    return [
        f"backup {chosen.id[:8]} was made by {origin(chosen.cluster, chosen.is_from_here)}",
        *(
            f"{origin(one.cluster, one.is_from_here)} has backed {application} up to this repository too; "
            f"its latest backup, {one.id[:8]}, is {'newer' if one.time > chosen.time else 'older'}"
            for one in sorted(others, key=lambda one: -one.time)[:3]
        ),
    ]


def way_back_tag(backup: str) -> str:
    """Return the tag with which a manifest names an earlier backup that a rollback with data can restore."""
    return _WAY_BACK_TAG + backup


def expired(
    snapshots: Sequence[Snapshot],
    application: str,
    keep: int | Policy,
    now: float,
    may_delete: Callable[[Snapshot], bool] = lambda _: True,
) -> list[Snapshot]:
    """The snapshots that no backup needs which a policy keeps.  Backups that may not be deleted do not count for it."""
    policy = keep if isinstance(keep, Policy) else Policy(keep)
    backups = backups_of(snapshots, application)
    if policy.keep == backup_policy.KEEP_ALL:
        return []
    own = {one.id: one for one in snapshots if one.series == series_of(application) and may_delete(one)}
    counted = [one for one in backups if one.id in own]
    kept = _kept(counted, policy, now)
    if counted and (mark := counted[-1].failed_migration):
        # The backup from before this migration is marked too if an earlier one had left the same window open.
        kept.update([number for number, one in enumerate(counted) if one.failed_migration != mark][-1:])
    if counted and policy.daily:  # Or a frequent schedule would end the way back from a release within hours.
        named = own[counted[-1].id].tags
        since = now - policy.daily * 86400
        kept.update(number for number, one in enumerate(counted) if one.time > since and way_back_tag(one.id) in named)
    needed = _ids([*(counted[number] for number in kept), *(one for one in backups if one.id not in own)])
    known = _ids(backups)
    newest = backups[-1].time if backups else 0.0
    if any(
        newest < one.time > now - ORPHAN_S for one in own.values()
    ):  # a backup that is being made may need any image
        needed.update(one.id for one in own.values() if one.volume == IMAGE)
    return [one for one in own.values() if one.id not in needed and (one.id in known or now - one.time > ORPHAN_S)]


def _kept(backups: Sequence[AppBackup], policy: Policy, now: float) -> set[int]:
    """Return the positions of the backups that stay. Those before releases are counted apart, so they displace none."""
    regular = [number for number, one in enumerate(backups) if not one.before_release]
    positions = backup_policy.kept([_candidate(backups[number]) for number in regular], policy)
    kept = {regular[position] for position in positions}
    days = max(policy.daily, RELEASE_BACKUP_DAYS)
    kept.update(_recent_before_releases(dict(enumerate(backups)), now - days * 86400))
    # As with regular backups, a marked one displaces no unmarked one. So those do not age during a failed migration.
    unmarked = {number: one for number, one in enumerate(backups) if not one.failed_migration}
    if unmarked:
        kept.update(_recent_before_releases(unmarked, unmarked[max(unmarked)].time - days * 86400))
    # The newest backup and the newest safe one stay, whatever has made them.
    return kept | backup_policy.kept([_candidate(one) for one in backups], Policy(keep=1))


def _recent_before_releases(backups: Mapping[int, AppBackup], since: float) -> list[int]:
    """Return the positions of the last backups that releases have made since a time."""
    recent = [number for number, one in backups.items() if one.before_release and one.time > since]
    return recent[-RELEASE_BACKUPS_KEPT:]


def takeover(snapshots: Sequence[Snapshot], application: str, policy: Policy, now: float) -> backup_policy.Takeover:
    """What ``--take-over`` deletes of an application's regular backups."""
    backups = [one for one in backups_of(snapshots, application) if not one.before_release]
    own = [_candidate(one) for one in backups if one.is_own]
    return backup_policy.takeover(own, [_candidate(one) for one in backups if not one.is_own], policy, now)


def _candidate(backup: AppBackup) -> Candidate:
    return Candidate(
        backup.time, backup.is_complete and not backup.is_damaged, not backup.unsafe, bool(backup.failed_migration)
    )


def _ids(backups: list[AppBackup]) -> set[str]:
    return {backup.id for backup in backups} | {part.id for backup in backups for part in backup.parts}


def backup_flaw(backup: AppBackup | None, volumes: Iterable[str], release: int, oldest: float) -> str:
    """Why a backup is no way back for these volumes; empty if it is one."""
    if backup is None or backup.time < oldest or backup.release != release:
        return f"there is no fresh backup of release {release}"
    if backup.failed_migration:
        return f"backup {backup.id[:8]} was made after the failed migration of release {backup.failed_migration}"
    if backup.unsafe:
        return f"backup {backup.id[:8]} is unsafe ({backup.unsafe})"
    return next((f"backup {backup.id[:8]} lacks {volume}" for volume in volumes if volume not in backup.volumes), "")
