"""The findings about old copies of a volume's data.

A unit may have left such a copy on another machine. A copy that was kept from before a restore is reported when it
had to be deleted early to make room.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ...records import FormerVolume, VolumeOperation
from ...volumes import kept
from ...volumes.kept import Reclaimed
from ..applications.units import Copy
from ..report import Check, Problem, some
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of


def left_behind(volume: str, former: FormerVolume, copy: Copy) -> Trouble:
    """A unit has started empty.  ``volume``: the old copy, on ``copy.machine``."""
    mounted = volume.removeprefix(f"{copy.app}.")
    when = "To go back to the old data" if former.is_set_aside else f"Start {copy.machine}. To go back to the old data"
    return Trouble(
        id=id_of(Kind.VOLUME_LEFT, volume),
        kind=Kind.VOLUME_LEFT,
        severity=Severity.WARNING,
        subject=Subject.VOLUME,
        name=volume,
        app=copy.app,
        unit=copy.unit,
        machine=copy.machine,
        summary=f"{copy.unit} was restarted with an empty volume {former.volume}",
        reason=f"{copy.machine} was lost; the old data is kept there as the volume {volume}",
        since=former.since,
        remedy=f"{when}, mount the volume {mounted} in its place and deploy. To continue without the old data",
        fix=argosy("volume", "forget", volume),
        details=argosy("volume", "list"),
    )


def left_by_restore(restore: VolumeOperation) -> Problem:
    """A running machine has the data that a volume had before it was restored on another."""
    return Problem(
        check=Check.MACHINES,
        id=f"left-copy/{restore.source}/{restore.volume}",
        machine=restore.source_name,
        summary=f"{restore.source_name} has an unused copy of {restore.volume}",
        reason=f"the volume was restored on {restore.target_name}, and this copy may have data that the backup lacked",
        remedy=f"Save what you need of it, delete it on {restore.source_name}, and then forget it",
        fix=kept.forget_command(restore),
        details=argosy("volume", "snapshots", restore.volume),
    )


def about_returned(copies: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Name the data that machines have from before a recovery.  ``copies``: the names of a machine and a volume."""
    by_machine: dict[str, list[str]] = {}
    for machine, volume in copies:
        by_machine.setdefault(machine, []).append(volume)
    for machine, volumes in sorted(by_machine.items()):
        yield (
            f"{machine} keeps data from before it rejoined in {some(sorted(volumes))}; "
            "'argosy volume forget --delete NAME' deletes such a copy"
        )


#: Seconds for which it is reported.
SHOWN_S = 86400.0


def of_reclaimed(record: Reclaimed, now: float) -> Iterator[Trouble]:
    """One for each recent deletion."""
    for one in (one for one in record.entries if now < one.time + SHOWN_S):
        yield Trouble(
            id=id_of(Kind.VOLUME_FULL, one.volume, one.label),
            kind=Kind.VOLUME_FULL,
            severity=Severity.WARNING,
            subject=Subject.VOLUME,
            name=one.volume,
            summary=f"the data that {one.volume} had before a restore ({one.label}) was deleted early",
            reason=one.reason,
            since=one.time,
            remedy="That restore can no longer be undone. Add disk space, or delete other data; to see what is left",
            fix=argosy("volume", "snapshots", one.volume),
        )
