"""Twenty real hosts on one machine with five hundred units: time of listings, and of failover after a lost machine."""

from __future__ import annotations

import random
import time
from typing import Any

from argosy.cli.session import ClientSession
from argosy.drivers.units.labels import kill_marked
from tests.real.hosts import Hosts

from ..lab import Lab, median, percentile
from ..programs import bound
from ..table import Row
from ..waiting import until

HOSTS, VOTERS, UNITS, BATCH = 20, 3, 500, 25
LIST_GOAL_S, LOST_GOAL_S = 0.5, 5.0
#: Seconds for all units to run, and for a machine to be back.
_PATIENCE_S = 300.0
_UNIT = """
[Service]
ExecStart=/bin/sleep 1000000
Restart=always
[X-Argosy]
HealthCheck=exec:/bin/true
HealthInterval=30s
"""


class Crowd(Hosts):
    """Three voters h1 to h3, and agents; each a process of ``argosy start``."""

    def power_off(self, number: int) -> None:
        """SIGKILL to the host process and all that it ran."""
        self.kill(number)
        kill_marked(str(self.folder / f"h{number}"))

    def session(self) -> ClientSession:
        """A link to whichever voter answers."""
        endpoints = ",".join(map(self.address, range(1, VOTERS + 1)))
        return ClientSession(context=str(self.folder / "h1" / "context.toml"), endpoint=endpoints, timeout=30.0)

    def ask(self, verb: str, wait_s: float = 5.0, **args: Any) -> Any:
        """One question on a link of its own."""
        session = self.session()
        try:
            return session.try_ask(verb, wait_s, **args)
        finally:
            session.client().close()

    def listing_s(self) -> float:
        """How long ``argosy unit list`` takes, its start included."""
        begun = time.perf_counter()
        listed = self.ok("unit", "list")
        taken = time.perf_counter() - begun
        assert listed.count(".service") >= UNITS, listed[-300:]
        return taken


def crowd(lab: Lab) -> list[Row]:
    """Machines lose power one after another, voters and the leader among them."""
    folder = lab.folder / "crowd"
    folder.mkdir()
    draw = random.Random(7)
    with Crowd.at_free_ports(folder, HOSTS, *bound()) as made:
        made.found(VOTERS, HOSTS - VOTERS)
        lab.say(f"{HOSTS} hosts are ready")
        begun = time.perf_counter()
        made.ask(
            "unit.submit", files=[{"name": "web@.service", "content": _UNIT, "path": "web@.service"}], replace=True
        )
        for first in range(1, UNITS, BATCH):  # all hosts share these processors: what starts here would starve them
            made.ask(
                "unit.start", _PATIENCE_S, units=[f"web@{{{first}..{first + BATCH - 1}}}"], within=_PATIENCE_S - 10
            )
        until("all units healthy", lambda: _healthy(made.ask("unit.list")) == UNITS, _PATIENCE_S)
        started = time.perf_counter() - begun
        lab.say(f"{UNITS} units are healthy after {started:.1f} s")
        listings = [made.listing_s() for _ in range(5)]
        taken: list[float] = []
        for _ in range(lab.effort.crowd_kills):
            taken.append(_lose(made, draw))
            lab.say(f"lost, and healthy elsewhere after {taken[-1]:.2f} s")
    p50, p99, listing = median(taken), percentile(taken, 0.99), median(listings)
    return [
        Row(
            f"{HOSTS} real hosts, {UNITS} units: argosy unit list",
            f"{listing:.2f} s (all healthy {started:.1f} s after their start)",
            "-",
            "-",
            f"<= {LIST_GOAL_S:g} s",
            listing <= LIST_GOAL_S,
            data={"seconds": listings, "start_s": started},
        ),
        Row(
            f"{HOSTS} real hosts, {UNITS} units: machine lost -> its units healthy elsewhere",
            f"p50 {p50:.2f} s, p99 {p99:.2f} s ({len(taken)} kills)",
            "SwarmKit 8-16 s, Nomad 10-30 s (published)",
            "-",
            f"p99 <= {LOST_GOAL_S:g} s",
            p99 <= LOST_GOAL_S,
            data={"seconds": taken},
        ),
    ]


def _healthy(rows: list[dict[str, Any]]) -> int:
    return sum(row["active"] == "active" and row["health"] == "passing" for row in rows)


def _lose(made: Crowd, draw: random.Random) -> float:
    """One machine with units loses power, and is booted again; seconds until its units are healthy elsewhere."""
    rows = made.ask("unit.list")
    name = draw.choice(sorted({row["machine"] for row in rows}))
    gone = {row["unit"] for row in rows if row["machine"] == name}
    made.power_off(int(name[1:]))
    begun = time.perf_counter()  # it is off from here on, at the latest
    session = made.session()

    def elsewhere() -> bool:
        now = {row["unit"]: row for row in session.try_ask("unit.list", 2.0)}
        return _healthy([now[unit] for unit in gone]) == len(gone) and all(
            now[unit]["machine"] != name for unit in gone
        )

    until(f"the units of {name} elsewhere", elsewhere, _PATIENCE_S, 0.1)
    taken = time.perf_counter() - begun
    session.client().close()
    made.start(int(name[1:]))
    until("all hosts again", lambda: len(made.ready()) == HOSTS, _PATIENCE_S, 0.5)
    return taken
