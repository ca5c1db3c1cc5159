"""The trouble of data that was kept from before a restore, and had to make room."""

from __future__ import annotations

from collections.abc import Iterator

from ..volumes.kept import Reclaimed
from .trouble import Kind, Severity, Subject, Trouble, argosy, id_of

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
