"""The rules and messages of ``--in-place``, a restore that empties its volume first. See ``operations.py``."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from ..records import VolumeOperation, VolumePhase
from ..sizes import format_size

#: The end of a refusal for lack of room.
ADVICE = "; --in-place empties the volume first, and needs no room for a second copy"
#: The note about data that is deleted without a backup.
GIVEN_UP = "there is no way back to the former data: --no-keep gives it up"


def is_about_room(problem: str) -> bool:
    """Return whether an error of the system or of restic says that a disk is full. This only decides about advice."""
    return "no space left on device" in problem.lower()


def about_incomplete(volume: str) -> str:
    """Return why nothing may use a volume whose restore has begun to empty it, and the remedy."""
    return (
        f"the data of {volume} is incomplete until its restore with --in-place has finished; if that failed, repeat it"
    )


def promised_bytes(operations: Iterable[VolumeOperation], machine: str) -> int:
    """Return the free space on a machine that unfinished restores will need besides what they delete."""
    return sum(other.growth for other in operations if other.target == machine and not other.phase.is_over)


def lack_of_room(operation: VolumeOperation, present: int, free: int) -> str:
    """Return why a backup would not fit once the ``present`` bytes are deleted, or an empty string if it would."""
    available = max(0, free + present - operation.promised_bytes)
    if operation.total_bytes <= available:
        return ""
    return (
        f"on {operation.target_name}: the backup needs {format_size(operation.total_bytes)}, and only "
        f"{format_size(available)} would be free without the present data; make room, for example with "
        "'argosy image prune' or 'argosy volume snapshots VOLUME --delete NAME'"
    )


def way_back(volume: str, snapshot: str) -> str:
    """Return the note about the backup of the data that is about to be deleted. An empty volume has no ``snapshot``."""
    if not snapshot:
        return "the volume is empty, so there is no former data to back up"
    command = f"argosy volume restore {volume} REPOSITORY --snapshot {snapshot[:8]} --in-place"
    return f"the former data is backed up, and '{command}' brings it back"


def about_failed_backup(problem: str) -> str:
    """Return why a restore ends before it has deleted anything, and the remedies."""
    return (
        f"the present data could not be backed up ({problem}), so there would be no way back to it; correct that, or "
        "add --no-keep to delete it without a backup"
    )


def way_back_of_unfinished(operations: Sequence[VolumeOperation], volume: str, application: str) -> str:
    """Return the way back that a half restored application has got for a volume that is restored already, if any."""
    done = [other for other in operations if other.volume == volume and other.phase is VolumePhase.DONE]
    return done[-1].way_back if done and done[-1].application == application else ""
