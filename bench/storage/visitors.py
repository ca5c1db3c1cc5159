"""How long the visitors of the WordPress demo cannot publish after a power cut."""

from __future__ import annotations

import os
import threading
import time
from contextlib import suppress
from functools import partial
from http.client import HTTPException

from argosy.cli.demo.stage import STEP_S
from argosy.cli.demo.wordpress.steps import SERVICES, WEB_SERVERS, Steps

from ..blog import running
from ..lab import FULL, Lab, median
from ..table import Row
from ..waiting import OverdueError, until

MEDIAN_S, LONGEST_S, CUTS = 10.0, 20.0, 10
#: Seconds after which a visitor gives up a request, and between the arrivals of two visitors.
_PATIENCE_S, _ARRIVAL_S = 15.0, 0.5


def power_cuts(lab: Lab) -> list[Row]:
    """The machine of each service loses power, until a visitor has logged in, uploaded a picture and published.

    A cut counts for every service that the machine runs.
    """
    taken: dict[str, list[float]] = {service: [] for service in SERVICES}
    cuts = CUTS if lab.effort.starts >= FULL.starts else 2
    with running(lab) as demo:
        steps = demo.steps
        while len(taken[rarest := min(taken, key=lambda one: len(taken[one]))]) < cuts:
            until("health", steps._is_whole, STEP_S, 0.5)
            until("the web servers", lambda: len(steps._machines_of("web")) == WEB_SERVERS, STEP_S, 0.5)
            places = {one: until(one, partial(steps._machines_of, one), STEP_S, 0.5) for one in SERVICES}
            victim = places[rarest][0]
            hit, begun = [one for one in SERVICES if victim in places[one]], time.monotonic()
            steps._visitor().write(steps.password)
            usual, seconds = time.monotonic() - begun, _outage(steps, victim)
            for service in hit:
                taken[service].append(seconds)
            lab.say(
                f"without {victim} ({', '.join(hit)}), publishing took {seconds:.1f} s instead of {usual:.1f} s; "
                f"load average {os.getloadavg()[0]:.1f}"
            )
            steps.restore_power(victim)
    return [
        Row(
            f"WordPress: the machine of {service} loses power -> a visitor's write",
            f"p50 {median(seconds):.1f} s, max {max(seconds):.1f} s",
            goal=f"p50 <= {MEDIAN_S:g} s, max <= {LONGEST_S:g} s",
            met=median(seconds) <= MEDIAN_S and max(seconds) <= LONGEST_S,
            data={"seconds": seconds},
        )
        for service, seconds in taken.items()
    ]


def _outage(steps: Steps, victim: str) -> float:
    begun = time.monotonic()
    steps._cluster.cut_power(victim)
    steps.alive.remove(victim)
    return until_published(steps, begun)


def until_published(steps: Steps, begun: float, arrival_s: float = _ARRIVAL_S) -> float:
    """Seconds from ``begun`` to a write.  Visitors keep arriving, and the first who gets the login page publishes."""
    written: list[float] = []
    turn = threading.Lock()

    def visit() -> None:
        with suppress(OSError, HTTPException):
            (blog := steps._visitor(_PATIENCE_S)).request("/wp-login.php")
            with turn:
                if not written:
                    blog.write(steps.password)
                    written.append(time.monotonic())

    while not written:
        if time.monotonic() > begun + STEP_S:
            raise OverdueError(f"no visitor has published for {STEP_S:g} s")
        if not turn.locked():
            threading.Thread(target=visit, daemon=True).start()  # it inherits the workstation's network
        time.sleep(arrival_s)
    return written[0] - begun
