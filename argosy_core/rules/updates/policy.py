"""The cluster's rules for updates: when machines may reboot, and how long the steps may take.  Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Annotated, Any
from urllib.parse import urlsplit

import msgspec
from msgspec import Meta

from ..records import Record
from ..unitfile import syntax
from ..unitfile.timers import calendar
from .probes import longest_s

#: The maximum number of windows, and of blockers of each kind, in a policy.
RULES_MAX = 50
#: Seconds by which a zone changes its clock, at most, and starts of windows that are compared around a change.
CHANGE_S_MAX = 3 * 3600.0
STARTS_MAX = 400
DAY_S = 86400.0


@dataclass(frozen=True, slots=True)
class Window:
    """A time in which machines may reboot: it starts whenever a calendar elapses, and lasts so many seconds.

    A calendar has its own time zone, or UTC.  There is one window for each elapse on the zone's wall clock: if a
    clock change skips that hour, the window starts as much later; an hour that comes twice starts one window.
    """

    when: str
    length: float

    def is_open(self, now: float) -> bool:
        """Whether ``now`` is inside the window."""
        return self._first_start(now - self.length) <= now

    def opens(self, now: float) -> float:
        """When it opens next."""
        return self._first_start(now)

    def _first_start(self, after: float) -> float:
        """The first start after a moment."""
        event = calendar.parse(self.when)
        zone = calendar.zone_named(event.zone or "UTC")
        plain = event.next_after(after, UTC)
        if plain is None:
            return float("inf")
        if plain - after < DAY_S and _offset(zone, after - CHANGE_S_MAX) == _offset(zone, plain + CHANGE_S_MAX):
            return plain  # no clock change is near
        on_the_wall = replace(event, zone="UTC")  # as if the clock never changed
        shown = datetime.fromtimestamp(after, zone).replace(tzinfo=UTC).timestamp() - CHANGE_S_MAX
        starts: list[float] = []
        for _ in range(STARTS_MAX):
            found = on_the_wall.next_after(shown, UTC)
            if found is None:
                break
            shown = found
            start = datetime.fromtimestamp(found, UTC).replace(tzinfo=zone, fold=0).timestamp()
            if start > after:
                starts.append(start)  # a later one may come before one that was delayed
                if shown > datetime.fromtimestamp(starts[0], zone).replace(tzinfo=UTC).timestamp():
                    break
        else:  # a window starts at every moment
            return plain
        return min(starts, default=float("inf"))


def _offset(zone: tzinfo, moment: float) -> timedelta | None:
    return datetime.fromtimestamp(moment, zone).utcoffset()


def window(text: str) -> Window:
    """``CALENDAR for TIME``, as ``Sat,Sun 22:00 Europe/Berlin for 4h``; raises ``ValueError``."""
    when, word, length = text.rpartition(" for ")
    if not word:
        raise ValueError(f"{text!r} is not CALENDAR for TIME, like 'Mon..Fri 22:00 Europe/Berlin for 4h'")
    calendar.parse(when)
    seconds = syntax.duration(length)
    if not 60 <= seconds <= 7 * 86400:
        raise ValueError(f"{text!r}: a window must be between a minute and a week long")
    return Window(when, seconds)


_Texts = Annotated[tuple[Annotated[str, Meta(min_length=1)], ...], Meta(max_length=RULES_MAX)]
_Limit = Annotated[float, Meta(gt=0, le=DAY_S)]


class Policy(Record, frozen=True):
    """When machines may reboot, and how many seconds the steps of an update may take."""

    windows: _Texts = ()  # machines may reboot inside them only; without any, always
    block_units: _Texts = ()  # patterns of units that must not run on the machine
    block_commands: _Texts = ()  # commands that must succeed on the machine, within a time limit
    block_queries: _Texts = ()  # ``URL EXPRESSION``: a Prometheus server must answer with an empty result
    block_users: bool = False  # whether logged-in users block a reboot
    drain_limit: _Limit = 120.0
    trial_limit: _Limit = 120.0
    commit_after: Annotated[float, Meta(ge=0, le=DAY_S)] = 10.0
    rate: Annotated[int, Meta(ge=0, lt=2**40)] = 0  # bytes a second that one machine fetches; 0 is no limit
    security_updates: bool = False  # whether machines install those of their distribution
    soak: Annotated[float, Meta(ge=0, le=30 * DAY_S)] = 600.0  # how long their canary runs before the others follow

    def blockers(self) -> list[tuple[str, str]]:
        """What must pass on a machine before it reboots: (kind of check, target)."""
        return [
            *([("users", "")] if self.block_users else []),
            *(("query", text) for text in self.block_queries),
            *(("exec", text) for text in self.block_commands),
        ]

    def closed(self, now: float) -> str:
        """Why no machine may reboot at this moment; empty if one may."""
        windows = [window(text) for text in self.windows]
        if not windows or any(one.is_open(now) for one in windows):
            return ""
        opens = min(one.opens(now) for one in windows)
        return (
            f"the next window opens in {(opens - now) / 3600:.1f} h" if opens < float("inf") else "all windows are over"
        )


def policy(stored: Mapping[str, Any]) -> Policy:
    """Validate a policy; raises ``ValueError``."""
    made = msgspec.convert(stored, Policy)
    for text in made.windows:
        window(text)
    for text in made.block_queries:
        _check_query(text)
    if made.commit_after >= made.trial_limit:
        raise ValueError("commit_after must be less than trial_limit, or every update would be rolled back")
    return made


def _check_query(text: str) -> None:
    server, _, expression = text.partition(" ")
    parts = urlsplit(server)
    if parts.username is not None or parts.password is not None:
        raise ValueError(
            "block_queries: the URL must not contain a user name or password, because everybody can read it; "
            "restrict access to the server by its network"
        )
    if parts.scheme not in ("http", "https") or not parts.hostname or not expression.strip():
        raise ValueError(
            f"block_queries: {text!r} is not URL EXPRESSION, like 'http://prometheus:9090 ALERTS{{severity=\"page\"}}'"
        )


def extra_probing_s(limit_s: float, steady_s: float) -> float:
    """Return how much longer the probes may take than under the default policy, for which deadlines leave room."""
    default = Policy()
    return max(0.0, longest_s(limit_s, steady_s) - longest_s(default.trial_limit, default.commit_after))
