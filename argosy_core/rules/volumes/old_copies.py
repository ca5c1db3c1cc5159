"""Old copies: the data that stays on a machine when a movable volume begins anew on another.  Pure.

An old copy is a volume with a name of its own, so that its unit never finds it again, and commands can address it.
"""

from __future__ import annotations

import hashlib
import re
from datetime import UTC, datetime

from ..records import FormerVolume, VolumeCopy

#: Characters of the former name that remain; a Compose file must be able to name the result.
_STEM_CHARS_MAX = 34


def of(volume: str, copy: VolumeCopy, now: float, was_restored: bool = False) -> tuple[str, VolumeCopy]:
    """The name and the record that replace those of a copy."""
    former = FormerVolume(volume, copy.units, round(now, 3), was_restored)
    return name_of(volume, now), VolumeCopy(copy.machine, (), former=former)


def name_of(volume: str, now: float) -> str:
    """A name like ``shop.redis-1-data-20260102-030405-1a2b3c``.  That of a state directory is in the same folder."""
    owner, separator, own = volume.rpartition("/") if volume.startswith("/") else volume.partition(".")
    if not separator:
        owner, own = "", volume
    stem = re.sub(r"[^a-z0-9]+", "-", own.lower())[:_STEM_CHARS_MAX].strip("-")
    distinct = hashlib.sha256(volume.encode()).hexdigest()[:6]
    return f"{owner}{separator}{stem}-{datetime.fromtimestamp(now, UTC):%Y%m%d-%H%M%S}-{distinct}"


def origin(copy: VolumeCopy | None) -> FormerVolume | None:
    """What a copy was, if it is an old one that no unit has taken over.  The service that backs it up has not."""
    if copy is None or not isinstance(copy.former, FormerVolume):
        return None
    return copy.former if all(unit.startswith("backup-") for unit in copy.units) else None


def former_name(copy: VolumeCopy | None) -> str:
    """The name under which a machine still has an old copy; empty once it has set that aside."""
    former = origin(copy)
    return former.volume if former is not None and not former.is_set_aside else ""
