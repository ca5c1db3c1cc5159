"""The rules and messages of ``--in-place``, a restore that empties its volume first. See ``operations.py``."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Sequence

from ..records import VolumeOperation, VolumePhase
from ..url_passwords import without_password
from ..wording import format_size

#: The end of a refusal for lack of room.
ADVICE = "; --in-place empties the volume first, and needs no room for a second copy"
#: The note about data that is deleted without a backup.
GIVEN_UP = "there is no way back to the former data: --no-keep gives it up"
_WAY_BACK = "the former data is backed up, and '{}' brings it back"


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


def lack_of_room(operation: VolumeOperation, freed: int, free: int, way_back_bytes: int = 0) -> str:
    """Return why the backup or the way back would not fit once ``freed`` bytes are deleted, or an empty string."""
    available = max(0, free + freed - operation.promised_bytes)
    if operation.total_bytes > available:
        need = f"the backup needs {format_size(operation.total_bytes)}"
    elif way_back_bytes > free + freed:
        need = f"to come back, the present data would need {format_size(way_back_bytes)}"
    else:
        return ""
    return (
        f"on {operation.target_name}: {need}, and only {format_size(available)} would be free without the present "
        "data; make room, for example with 'argosy image prune' or 'argosy volume snapshots VOLUME --delete NAME'"
    )


def way_back(operation: VolumeOperation, snapshot: str) -> str:
    """Return the note about the backup of the data that is about to be deleted. Only an empty volume may lack one."""
    if not snapshot:
        return "the volume is empty, so there is no former data to back up"
    words = [operation.volume, without_password(operation.repository), "--snapshot", snapshot[:8], "--in-place"]
    return _WAY_BACK.format(shlex.join(["argosy", "volume", "restore", *words]).replace("'", '"'))


def undo_command(notes: Iterable[str]) -> str:
    """Return the command in the note of :func:`way_back`, or an empty string if an operation has no such note."""
    return next((found[1] for note in notes if (found := re.fullmatch(_WAY_BACK.format("(.*)"), note))), "")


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
