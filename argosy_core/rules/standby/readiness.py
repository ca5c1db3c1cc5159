"""What a standby tells the cluster about its copies.  Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec.structs import replace

from ..records import Record
from .records import Lack, Source

#: :class:`CopyReport` by the id of the standby.
COPY_REPORTS = b"/_argosy/warm-copies/"
#: The first version that keeps copies. Earlier ones ignore the reports, but a standby that rolls back leaves its own.
SINCE = "0.12.0"
#: The most rows of a report, and the most characters of a reason.
ROWS_MAX = 1000
REASON_CHARS_MAX = 400
#: The lacks that are findings about the backups, and none about the standby.
UNSAVED = (Lack.NO_BACKUP, Lack.ONLY_DUMP)
_FIGURES = re.compile(r"[\d.]+[BKMGT]?")


class Readiness(Record, frozen=True, omit_defaults=True):
    """The copies of an application's volumes, or of one other volume.  Times are in seconds since 1970."""

    #: Of the oldest copy. It is 0 unless each volume that has backups has a copy.
    data_time: float = 0.0
    reason: str = ""  # why a copy is missing or behind
    behind_since: float = 0.0  # 0 while the copies are those of the newest backup

    def says_the_same(self, other: Readiness) -> bool:
        """Return whether only the figures in the reason differ, as free bytes do from one attempt to the next."""
        return replace(self, reason=_FIGURES.sub("", self.reason)) == replace(
            other, reason=_FIGURES.sub("", other.reason)
        )


class CopyReport(Record, frozen=True):
    """The readiness of one standby, by the name of each application, or of a volume outside applications."""

    rows: dict[str, Readiness] = {}


def readiness_of(sources: Sequence[Source], failure: str, since: float) -> Readiness:
    """Summarize the sources of a group after an attempt, which has ended with ``failure`` unless that is empty."""
    saved = [source for source in sources if source.lack not in UNSAVED]
    data_time = min((source.copy.data_time if source.copy is not None else 0.0 for source in saved), default=0.0)
    failure = failure or next((source.reason for source in saved if source.reason), "")
    unsaved = (f"{one.volume}: {one.reason}" for one in sources if one.lack in UNSAVED and not one.may_start_empty)
    warnings = (f"{source.volume}: {source.warning}" for source in saved if source.warning)
    reason = failure or next(unsaved, "") or next(warnings, "")
    return Readiness(round(data_time, 3), reason[:REASON_CHARS_MAX], round(since, 3) if failure else 0.0)
