"""The alarm that a standby raises by itself when it cannot reach the only voter.  Pure.

A standby cannot write to the store, so it keeps the notices, and the progress of each target, on its own disk.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from ..records import Record
from ..troubles.excuses import WORK_S
from ..troubles.trouble import argosy
from ..wording import utc
from .messages import INCIDENT, one_line
from .records import NOTICES_MAX, Entry, Group, Notice, Target

#: Seconds without an answer before the alarm, and the same during planned work.
SILENT_S = 60.0
PLANNED_S = WORK_S


class Alarm(Record, frozen=True, omit_defaults=True):
    """What a standby has announced, and what it has yet to deliver."""

    standby: str  # the id of its machine
    first: str = ""  # the id of the voter, while the alarm stands
    summary: str = ""
    number: int = 0  # of the last notice
    notices: tuple[Notice, ...] = ()
    targets: dict[str, Target] = {}  # by name: those that lack a notice

    def pending(self, target: Target) -> list[Notice]:
        """Return the notices that a target lacks."""
        return [notice for notice in self.notices if notice.number > target.sent]

    def with_progress(self, name: str, target: Target | None) -> Alarm:
        """Return the alarm after an attempt, or after the removal of a target."""
        targets = {other: progress for other, progress in self.targets.items() if other != name}
        if target is not None and target.sent < self.number:
            targets[name] = target
        return replace(self, targets=targets, notices=self.notices if targets else ())


def unreachable(standby: str, first: str, since: float, is_planned: bool) -> Entry:
    """Word the alarm, given the names of the servers.  Two servers cannot tell a failure from a broken link."""
    work = ", which is longer than planned work should take" if is_planned else ""
    return Entry(
        summary=one_line(f"{standby} cannot reach {first}"),
        reason=one_line(
            f"{first} has not answered its standby since {utc(since)}{work}. It may be off, or still be serving "
            "behind a broken link"
        ),
        remedy=one_line(
            f"Check {first}, and start it if you can. Otherwise make sure that it is off, and let {standby} take over: "
            + argosy("cluster", "takeover")
        ),
        details=argosy("doctor"),
    )


def raised(alarm: Alarm, first: str, entry: Entry, targets: Mapping[str, Target], now: float) -> Alarm:
    """Return the alarm with the notice of its beginning."""
    return _announced(replace(alarm, first=first, summary=entry.summary), entry, targets, now)


def ended(alarm: Alarm, reason: str, targets: Mapping[str, Target], now: float) -> Alarm:
    """Return the alarm with the notice of its end."""
    return _announced(replace(alarm, first="", summary=""), Entry(alarm.summary, one_line(reason)), targets, now)


def _announced(alarm: Alarm, entry: Entry, targets: Mapping[str, Target], now: float) -> Alarm:
    notice = Notice(alarm.number + 1, now, (Group(INCIDENT, not alarm.first, 1, (entry,), ()),))
    progress = {
        name: alarm.targets.get(name) or Target(one.service, one.added_at, alarm.number, chars_max=one.chars_max)
        for name, one in targets.items()
    }
    notices = (*alarm.notices, notice)[-NOTICES_MAX:] if progress else ()
    return replace(alarm, number=notice.number, notices=notices, targets=progress)
