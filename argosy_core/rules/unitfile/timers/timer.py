"""Timer units: the settings of a ``.timer`` file, and its next elapse (systemd.timer(5)).

A timer belongs to the whole cluster, not to a machine: what systemd counts from a machine's boot
counts here from the start of the timer.  Pure.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from ...records import TimerRecord
from .. import names, syntax
from ..directives import conditions, ignored
from ..directives.keys import OLD_RELATIONS, START_LIMITS
from ..draft import Draft
from ..spec import RELATIONS
from .calendar import Calendar, parse

#: Keys of systemd that have no effect here, with the reason.
IGNORED = {
    "Unit": {
        **ignored.UNIT,
        **dict.fromkeys(
            (*RELATIONS, *OLD_RELATIONS), "a timer cannot have dependencies; add them to the unit that it starts"
        ),
        **dict.fromkeys(conditions.KEYS, "a timer is not placed on a machine; move the key to the unit that it starts"),
        **dict.fromkeys(START_LIMITS, "the start limit of the unit that it starts applies"),
    },
    "Timer": ignored.TIMER,
    "Install": {**ignored.INSTALL, "Alias": "a timer cannot have aliases"},
}
#: The default accuracy in seconds, and the least: the leader always acts a little after an elapse.
ACCURACY_S = 60.0
ACCURACY_S_MIN = 1.0
#: Elapses of one calendar that are tried within its random delay before the rest is skipped.
DELAYED_MAX = 1000
#: Seconds by which a recorded time may be in the future.  Beyond that, the clock is or was wrong.
AHEAD_S_MAX = 86400.0


@dataclass(slots=True)
class TimerSpec:
    """The settings of a timer file; times in seconds."""

    name: names.UnitName
    description: str = ""
    #: the service that it starts; by default the one of the same name
    unit: str = ""
    calendars: list[Calendar] = field(default_factory=list)
    on_active: list[float] = field(default_factory=list)  # OnActiveSec=, OnBootSec=, OnStartupSec=
    on_unit_active: list[float] = field(default_factory=list)
    on_unit_inactive: list[float] = field(default_factory=list)
    accuracy: float = ACCURACY_S
    randomized_delay: float = 0.0
    fixed_random_delay: bool = False
    persistent: bool = False


@dataclass(frozen=True, slots=True)
class Target:
    """When the unit that the timer starts was last started and ended, in seconds since 1970; 0 for never."""

    active_since: float = 0.0
    inactive_since: float = 0.0


def next_elapse(spec: TimerSpec, record: TimerRecord, target: Target, now: float) -> float | None:
    """When to start the unit, perhaps in the past; None while there is no such moment.

    An elapse of a calendar that nobody acted on within the timer's accuracy is skipped, unless
    Persistent= asks for one start in its place.  A time that was recorded while the clock was far ahead delays nothing.
    """
    horizon = now + AHEAD_S_MAX
    if record.fired > horizon and (spec.on_unit_active or spec.on_unit_inactive):
        return now
    recently = now - spec.accuracy - spec.randomized_delay
    base = max(recently if recorded > horizon else recorded for recorded in (record.last, record.since))
    found: list[float] = []
    for calendar in spec.calendars:
        moment = _calendar_elapse(spec, calendar, base, now)
        if moment is not None:
            found.append(moment)
    started = [record.since + seconds for seconds in spec.on_active]
    found += [moment + _delay(spec, moment) for moment in started if moment > record.last]
    ran = max(record.fired, target.active_since)
    if ran:
        found += [moment + _delay(spec, moment) for s in spec.on_unit_active if (moment := ran + s) > record.last]
    if target.inactive_since:
        ended = [target.inactive_since + seconds for seconds in spec.on_unit_inactive]
        found += [moment + _delay(spec, moment) for moment in ended if moment > record.last]
    return min(found, default=None)


def _calendar_elapse(spec: TimerSpec, calendar: Calendar, base: float, now: float) -> float | None:
    """The next elapse of a calendar after ``base``, with its delay."""
    elapse = calendar.next_tick(base)
    if spec.persistent:
        return None if elapse is None else elapse + _delay(spec, elapse)
    oldest = now - spec.accuracy
    if elapse is not None and elapse < oldest - spec.randomized_delay:
        elapse = calendar.next_tick(oldest - spec.randomized_delay)
    for _ in range(DELAYED_MAX):
        if elapse is None or elapse + _delay(spec, elapse) >= oldest:
            break
        elapse = calendar.next_tick(elapse)
    else:
        elapse = calendar.next_tick(oldest)
    return None if elapse is None else elapse + _delay(spec, elapse)


def _delay(spec: TimerSpec, elapse: float) -> float:
    """RandomizedDelaySec=: the same on every machine, so that no two leaders disagree."""
    if not spec.randomized_delay:
        return 0.0
    seed = spec.name.full if spec.fixed_random_delay else f"{spec.name.full} {elapse:.6f}"
    digest = hashlib.sha256(seed.encode()).digest()
    return int.from_bytes(digest[:8], "big") / 2**64 * spec.randomized_delay


# -- the file --------------------------------------------------------------------------------------


#: Sets a value in the spec; raises ``ValueError``.
Handler = Callable[[Draft[TimerSpec], str], None]
#: The maximum number of triggers of each kind in a timer.
MOMENTS_MAX = 100


def _parsed(attribute: str, parse_value: Callable[[str], Any]) -> Handler:
    return lambda draft, value: setattr(draft.spec, attribute, parse_value(draft.expand(value)))


def _moments(attribute: str, parse_value: Callable[[str], Any]) -> Handler:
    """Triggers accumulate; an empty value clears those of every kind."""

    def take(draft: Draft[TimerSpec], value: str) -> None:
        spec = draft.spec
        listed: list[Any] = getattr(spec, attribute)
        if not value:
            for one in (spec.calendars, spec.on_active, spec.on_unit_active, spec.on_unit_inactive):
                one.clear()
        elif len(listed) >= MOMENTS_MAX:
            raise ValueError(f"a timer has at most {MOMENTS_MAX} triggers of each kind")
        else:
            listed.append(parse_value(draft.expand(value)))

    return take


def _since_boot(draft: Draft[TimerSpec], value: str) -> None:
    _moments("on_active", syntax.duration)(draft, value)
    if value:
        draft.notes.append(f"{draft.file}: {value} is counted from the start of the timer: a cluster has no boot")


def _accuracy(draft: Draft[TimerSpec], value: str) -> None:
    seconds = syntax.duration(draft.expand(value))
    draft.spec.accuracy = seconds if draft.is_legacy else max(seconds, ACCURACY_S_MIN)
    if seconds < ACCURACY_S:
        late = f"{draft.spec.accuracy:g} s"
        draft.notes.append(f"{draft.file}: AccuracySec=: a trigger that the leader misses by {late} is skipped")


def _service(value: str) -> str:
    name = names.parse(value)
    if name.suffix != ".service":
        raise ValueError(f"{name.full}: a timer can only start a service")
    return name.full


KEYS: dict[str, dict[str, Handler]] = {
    "Unit": {"Description": _parsed("description", str)},
    "Timer": {
        "OnCalendar": _moments("calendars", parse),
        "OnActiveSec": _moments("on_active", syntax.duration),
        "OnBootSec": _since_boot,
        "OnStartupSec": _since_boot,
        "OnUnitActiveSec": _moments("on_unit_active", syntax.duration),
        "OnUnitInactiveSec": _moments("on_unit_inactive", syntax.duration),
        "AccuracySec": _accuracy,
        "RandomizedDelaySec": _parsed("randomized_delay", syntax.duration),
        "FixedRandomDelay": _parsed("fixed_random_delay", syntax.boolean),
        "Persistent": _parsed("persistent", syntax.boolean),
        "Unit": _parsed("unit", _service),
    },
    "Install": {},
}


def finish(spec: TimerSpec) -> list[tuple[str, str]]:
    """Check the rules between keys; returns pairs of a key and its error message."""
    if not spec.unit:
        spec.unit = spec.name.stem + ".service"
    on = (spec.calendars, spec.on_active, spec.on_unit_active, spec.on_unit_inactive)
    if not any(on):
        return [("OnCalendar", "a timer needs at least one On...= key")]
    spec.persistent = spec.persistent and bool(spec.calendars)  # as in systemd, it is only for those
    return []
