"""The two rules of alerting, as the person on call sees them.

1. An unplanned outage of over two minutes has sent a notification, or has stopped the heartbeat.
2. A run without a problem has sent no alarm, and has not stopped the heartbeat.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from itertools import pairwise

from ..fleet import Fleet
from .senders import Server

TARGET_URL = "json://127.0.0.1/pager"
HEARTBEAT_URL = "http://127.0.0.1/heartbeat"
#: Seconds within which somebody must know of an outage.
TOLD_S = 120.0
#: Seconds without a call after which the monitor counts the heartbeat as stopped.
SILENCE_S = 60.0


@dataclass
class Outage:
    site: str
    began: float
    last_seen: float


@dataclass
class Paragraph:
    at: float
    label: str
    summary: str
    text: str


class Pager:
    """Subscribes to a running cluster.  ``servers`` is what ``add_senders`` has returned before its start.

    ``ignored`` has the summaries of problems that the test's cluster always has.  They count for neither rule.
    With ``is_subscribed``, the cluster must get the target and the heartbeat otherwise, as from a rebuild.
    """

    def __init__(
        self, fleet: Fleet, servers: dict[str, Server], ignored: Collection[str] = (), is_subscribed: bool = False
    ) -> None:
        self._ignored = ignored
        self._world = fleet.world
        self._began = fleet.world.now
        self._problems: list[tuple[float, float]] = []  # from when, and until when
        self._excused_until = 0.0
        self._current: dict[str, Outage] = {}
        self.outages: list[Outage] = []
        self.target = servers[TARGET_URL]
        self.monitor = servers[HEARTBEAT_URL]
        if not is_subscribed:
            fleet.do("notify.add", url=TARGET_URL, name="pager")
            fleet.do("heartbeat.set", url=HEARTBEAT_URL)

    def note_problem(self, seconds: float = math.inf, ago_s: float = 0.0) -> None:
        """Note that the test breaks something, so that alarms are justified from ``ago_s`` ago until in ``seconds``."""
        self._problems.append((self._world.now - ago_s, self._world.now + seconds))

    def note_excuse(self, seconds: float) -> None:
        """Note that the manual lets planned work excuse an outage for so many further seconds."""
        self._excused_until = self._world.now + seconds

    def note_visit(self, site: str, is_fine: bool) -> None:
        """Note what a visitor gets.  A site that is down on purpose, as in a person's window, counts as fine."""
        now = self._world.now
        if is_fine or now < self._excused_until:
            self._current.pop(site, None)
        elif site in self._current:
            self._current[site].last_seen = now
        else:
            self._current[site] = Outage(site, now, now)
            self.outages.append(self._current[site])

    def watch(self, site: str, is_fine: Callable[[], bool]) -> None:
        """Visit a site every second from now on.  ``is_fine`` must not run the world."""
        self.note_visit(site, is_fine())
        self._world.call_later(1.0, lambda: self.watch(site, is_fine))

    def check(self) -> None:
        """Assert both rules for the run so far."""
        calls = [self._began, *self.monitor.arrivals, self._world.now]
        silences = [
            (last + SILENCE_S, following) for last, following in pairwise(calls) if following - last > SILENCE_S
        ]
        for outage in self.outages:
            if outage.last_seen - outage.began > TOLD_S:
                has_stopped = any(noticed <= outage.began + TOLD_S and end > outage.began for noticed, end in silences)
                assert has_stopped or self._was_notified(outage), f"nobody was told of {outage}: {self.target.titles}"
        for told in self._paragraphs():
            assert told.label != "Trouble" or self._had_problem(told.at), f"a false alarm: {told.text}"
        for noticed, _ in silences:
            assert self._had_problem(noticed), f"the heartbeat had stopped at {noticed:.0f} s, without a problem"

    def standing(self) -> list[str]:
        """Return the texts of the alarms that have not been reported as resolved."""
        texts = {}
        previous = ""
        for told in self._paragraphs():
            if told.label == "Trouble":
                texts[told.summary] = told.text
            elif told.label == "Resolved":
                texts.pop(told.summary, None)
            elif told.label == "Likewise" and previous in texts:
                texts[previous] += f"\n{told.text}"
            previous = told.summary
        return list(texts.values())

    def _had_problem(self, at: float) -> bool:
        return any(began <= at <= ended for began, ended in self._problems)

    def _was_notified(self, outage: Outage) -> bool:
        """Return whether an alarm came in time, or an earlier one about the site had not been resolved."""
        standing: set[str] = set()
        for told in self._paragraphs():
            if told.at > outage.began + TOLD_S:
                break
            if told.label == "Trouble" and told.at >= outage.began:
                return True
            if told.label == "Trouble" and outage.site in told.text:
                standing.add(told.summary)
            elif told.label == "Resolved":
                standing.discard(told.summary)
        return bool(standing)

    def _paragraphs(self) -> Iterator[Paragraph]:
        for at, message in zip(self.target.arrivals, self.target.messages, strict=True):
            for text in message.body.split("\n\n"):
                label, _, summary = text.partition("\n")[0].partition(": ")
                if summary not in self._ignored:
                    yield Paragraph(at, label, summary, text)
