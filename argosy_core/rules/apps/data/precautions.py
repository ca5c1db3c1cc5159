"""What a release does so that it can be undone with its data, and what its plan says about that.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import islice
lazy import shlex

from ...unitfile.spec import UnitSpec
from ...unitfile.volumes import mounted_volumes
from ...wording import first_of
lazy from ...storage.ledger import Ledger
lazy from ...storage.snapshots import RELEASE
lazy from .. import way_back

#: What the warning about local volumes begins with.
NO_WAY_BACK = "the data cannot be rolled back"
#: The most volumes that one line names, and that a suggested command leaves out.
_NAMED_MAX = 5
_LEFT_MAX = 10


class Backup(Enum):
    """What a release does about a backup of its application."""

    #: The cluster makes one if the release may migrate a local volume.
    AUTOMATIC = auto()
    #: The cluster makes one in any case, and the release fails without it.
    REQUIRED = auto()
    #: The caller has named one.
    MADE = auto()
    #: The user wants none, or the release is a rollback or a restore.
    DECLINED = auto()
    NO_REPOSITORY = auto()
    #: A voter has an earlier version, so only the client can make one.
    NEEDS_UPGRADE = auto()


@dataclass(frozen=True, slots=True)
class Precautions:
    """The volumes that have data when a release begins."""

    changes_image: bool = False
    #: replicated ones: those that the release mounts, and those that only the live one does
    replicated: tuple[str, ...] = ()
    dropped: tuple[str, ...] = ()
    local: tuple[str, ...] = ()
    disposable: tuple[str, ...] = ()  # local ones that a replica can start without
    is_first: bool = False  # no release is live, so there is none to roll back to

    @property
    def without_snapshot(self) -> tuple[str, ...]:
        """The first of the volumes that a rollback to snapshots must leave out."""
        return (*self.local, *self.disposable)[:_LEFT_MAX]

    def snapshots(self, ledger: Ledger, runs_job: bool) -> tuple[str, ...]:
        """The volumes that get a snapshot.  One that is no longer mounted must not make a job's release fail."""
        both = (*self.replicated, *self.dropped)
        if not runs_job:
            return both if self.changes_image else ()
        return self.replicated if ledger.snapshot_shortage([ledger.volumes[one] for one in both]) else both

    def backs_up(self, backup: Backup, runs_job: bool) -> bool:
        """Whether the cluster makes a backup before the release."""
        return backup is Backup.REQUIRED or (backup is Backup.AUTOMATIC and self._may_migrate(runs_job))

    def about_backup(self, name: str, number: int, backup: Backup, runs_job: bool) -> list[str]:
        """The lines of the plan for an application that has a repository."""
        undo = f"'{way_back.command(name, before=number)}' restores it"
        if backup is Backup.REQUIRED:
            return [f"note: the release first backs up {name}; {undo}"]
        if backup is Backup.AUTOMATIC and self._may_migrate(runs_job):
            return [f"note: the release {_cause(runs_job)}, so it first backs up {_listed(self.local)}; {undo}"]
        if backup is Backup.NEEDS_UPGRADE and self._may_migrate(runs_job):
            return [self._warning("until all voters are upgraded, only --backup makes a backup first")]
        return []

    def _may_migrate(self, runs_job: bool) -> bool:
        return bool(self.local) and (runs_job or self.changes_image)

    def _warning(self, remedy: str) -> str:
        damage = f"if the release damages {_listed(self.local)}"
        return f"warning: {NO_WAY_BACK} {damage}: a local volume has no snapshots; {remedy}"

    def lines(
        self, name: str, number: int, snapshots: Sequence[str], runs_job: bool, is_backed_up: bool, is_quiet: bool
    ) -> list[str]:
        """The notes and warnings of the plan.  Unless ``is_quiet``, they warn of the lack of a repository."""
        if not runs_job and not self.changes_image:
            return []
        found = []
        cause = _cause(runs_job)
        if snapshots:
            how = f"'{way_back.command(name, () if is_backed_up else self.without_snapshot, number)}'"
            if self.is_first:
                restores = (
                    ["argosy", "volume", "restore", one, "--snapshot", f"{RELEASE}-{number}"] for one in snapshots
                )
                how = " and ".join(f"'{shlex.join(words)}'" for words in islice(restores, _NAMED_MAX))
            found.append(
                f"note: the release {cause}, so it first takes a snapshot of {_listed(snapshots)}; {how} restores it"
            )
        if self.local and not is_backed_up and not is_quiet:
            setup = f"'argosy app backup {name} REPOSITORY'"
            found.append(self._warning(f"after {setup}, each such release makes a backup first"))
        return found


def of_release(
    new: Sequence[UnitSpec], live: Sequence[UnitSpec], ledger: Ledger, existing: Collection[str]
) -> Precautions:
    """``existing``: the volumes that machines have.  A volume that a replica can start without needs no backup."""
    ours = _images(new)
    theirs = _images(live)
    coming, leaving = ({volume for spec in specs for volume in mounted_volumes(spec)} for specs in (new, live))
    stored = {name for name, record in ledger.volumes.items() if record.is_active and record.name in ledger.created}
    disposable = {volume for spec in new if spec.name.template for volume in spec.movable_volumes}
    local = {volume for volume in coming & leaving if volume in existing and ledger.active(volume) is None}
    return Precautions(
        changes_image=bool(live) and any(theirs.get(service) != image for service, image in ours.items()),
        replicated=tuple(sorted(coming & stored)),
        dropped=tuple(sorted((leaving - coming) & stored)),
        local=tuple(sorted(local - disposable)),
        disposable=tuple(sorted(local & disposable)),
        is_first=not live,
    )


def _cause(runs_job: bool) -> str:
    return "runs a job" if runs_job else "changes an image"


def _images(specs: Sequence[UnitSpec]) -> Mapping[str, str]:
    return {spec.name.prefix: spec.container.image for spec in specs if spec.container is not None}


def _listed(volumes: Sequence[str]) -> str:
    return first_of(volumes, _NAMED_MAX)
