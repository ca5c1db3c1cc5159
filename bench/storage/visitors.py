"""How long the visitors of the WordPress demo cannot publish after a power cut."""

from __future__ import annotations

import itertools
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from http.client import HTTPException
from pathlib import Path

from cli import examples
from cli.demo import base_images
from cli.demo.lab import cluster as machines
from cli.demo.lab.network import in_network
from cli.demo.stage import STEP_S, Stage
from cli.demo.wordpress.steps import SERVICES, Steps, packages_of
from cli.session import ClientSession

from ..lab import FULL, Lab, MissingError, median
from ..table import Row
from ..waiting import until

MEDIAN_S, LONGEST_S, CUTS = 10.0, 20.0, 10
#: Seconds after which a visitor gives a request up, and between two attempts.
_PATIENCE_S, _AGAIN_S = 3.0, 0.2


def power_cuts(lab: Lab) -> list[Row]:
    """The machine of each service loses power, until a visitor has logged in, uploaded a picture and published."""
    taken: dict[str, list[float]] = {service: [] for service in SERVICES}
    with _blog(lab) as steps:
        for _, service in itertools.product(range(CUTS if lab.effort.starts >= FULL.starts else 1), SERVICES):
            until("health", steps._is_whole, STEP_S, 0.5)
            victim = until(service, partial(steps._machines_of, service), STEP_S, 0.5)[0]
            taken[service].append(_outage(steps, victim))
            lab.say(f"without the machine of {service}, a visitor waited {taken[service][-1]:.1f} s")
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
    """``Steps.cut_power`` returns when all services are healthy, which a visitor need not wait for."""
    written: list[float] = []
    begun: list[float] = []
    ended = threading.Event()

    def visit() -> None:
        while not written and not ended.wait(_AGAIN_S if begun else 0.01):
            if victim not in steps.alive:
                begun.append(time.monotonic())
                with suppress(OSError, HTTPException):
                    steps._visitor(_PATIENCE_S).write(steps.password)
                    written.append(time.monotonic())

    threading.Thread(target=visit, daemon=True).start()  # it inherits the workstation's network
    try:
        steps.cut_power(victim)
        return until("a visitor's write", lambda: written, STEP_S, 0.1)[0] - begun[0]
    finally:
        ended.set()


@contextmanager
def _blog(lab: Lab) -> Iterator[Steps]:
    if reason := machines.missing() or machines.missing_for_storage():
        raise MissingError(reason)
    example, cluster = examples.folder() / "wordpress", machines.Cluster(Path(tempfile.mkdtemp(dir=lab.folder)))
    bases = {service: base_images.archive(packages_of(example / service)) for service in SERVICES}
    with ExitStack() as stack:
        stack.callback(cluster.remove)
        cluster.power_on()
        stack.enter_context(in_network(cluster.workstation.process))
        steps = Steps(Stage(ClientSession(str(cluster.context), cluster.endpoints, STEP_S)), cluster)
        steps.prepare(example, bases)
        steps.found_cluster()
        steps.enable_storage()
        steps.deploy()
        steps.write_post()
        yield steps
