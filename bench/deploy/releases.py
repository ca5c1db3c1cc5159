"""The time of a first deployment, and of an update under load."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from tests.real.network import clients, images

from ..lab import Lab, in_turns, median
from ..table import Row
from .systems import LABEL, Systems, both_systems

FIRST_GOAL, UPDATE_GOAL = 1 / 3, 1 / 2
#: The services of the application, and what each needs.
NEEDS = {"db": (), "cache": (), "api": ("db", "cache"), "worker": ("db", "cache"), "web": ("api",)}
INSTANCES, CLIENTS = 6, 4
#: Seconds between health checks, and for which a new instance is monitored; the latter is Swarm's default.
HEALTH_S, MONITOR_S = 1, 5
#: Each request takes so long in the server, so that some are open whenever an instance stops.
_PATH = "/sleep/20"


@dataclass(frozen=True, slots=True)
class Taken:
    """One deployment by one system."""

    seconds: float
    timeline: list[str]
    failures: list[str] = field(default_factory=list)
    requests: int = 0


def _service(name: str, script: str = "exec probe serve 80", **deploy: object) -> dict[str, Any]:
    return {
        "image": images.MUSL,
        "command": ["sh", "-c", script],
        "labels": {LABEL: name},
        "healthcheck": {"test": ["CMD", "probe", "get", "127.0.0.1", "80"], "interval": f"{HEALTH_S}s", "retries": 30},
        "deploy": {"endpoint_mode": "dnsrr", "restart_policy": {"condition": "any"}, **deploy},
    }


def _five_services(waits: bool) -> dict[str, dict[str, Any]]:
    """Each first sends a request to those that it needs.  If that fails it exits, or with ``waits`` tries again."""
    ask = "until probe get {} 80; do sleep 0.1; done" if waits else "probe get {} 80"
    return {
        name: _service(name, " && ".join([*map(ask.format, needs), "exec probe serve 80"])) | {"depends_on": needs}
        for name, needs in NEEDS.items()
    }


def _compared(work: str, taken: dict[str, list[Taken]], goal: float | None) -> Row:
    seconds = {name: [one.seconds for one in rounds] for name, rounds in taken.items()}
    ratio = median([ours / theirs for ours, theirs in zip(seconds["argosy"], seconds["swarm"], strict=True)])
    return Row(
        work,
        f"{median(seconds['argosy']):.2f} s",
        f"Docker Swarm {median(seconds['swarm']):.2f} s",
        f"{ratio:.2f}x",
        "-" if goal is None else f"<= {goal:.2f}x",
        None if goal is None else ratio <= goal,
        data={"seconds": seconds, "first_round": {name: rounds[0].timeline for name, rounds in taken.items()}},
    )


def first(lab: Lab) -> list[Row]:
    """From the start of the command until the engines call all five containers healthy."""
    systems = lab.shared(both_systems)

    def measure(name: str) -> Taken:
        begun = time.time()
        with systems.deployed(name, len(NEEDS)) as healthy:
            return Taken(max(event.at for event in healthy.values()) - begun, systems.timeline(begun))

    rows = []
    for waits, what in ((False, "exit without"), (True, "wait for")):
        systems.write(_five_services(waits))
        taken = in_turns(lab.effort.deployments, systems.by_name, measure)
        rows.append(_compared(f"first deployment of five services that {what} their dependencies", taken, FIRST_GOAL))
    return rows


def update(lab: Lab) -> list[Row]:
    """From the start of the command until the system calls the update complete, under requests by name."""
    systems = lab.shared(both_systems)
    versions = dict.fromkeys(systems.by_name, 0)

    def write(name: str) -> None:
        policy = {"parallelism": 1, "order": "stop-first", "monitor": f"{MONITOR_S}s", "failure_action": "rollback"}
        web = _service("web", f"exec probe serve 80 v{versions[name]}", replicas=INSTANCES, update_config=policy)
        systems.write({"web": web, "client": _service("client") | {"healthcheck": {"test": "true", "interval": "1s"}}})

    def measure(name: str) -> Taken:
        write(name)
        with systems.deployed(name, INSTANCES + 1) as healthy:
            client = healthy["client"].machine.process_of(healthy["client"].container)
            versions[name] += 1
            write(name)
            return _update_under_load(systems, name, client)

    taken = in_turns(1, systems.by_name, measure)  # a round takes over a minute, nearly all of it in fixed waits
    row = _compared(f"new version of {INSTANCES} instances, monitored for {MONITOR_S} s", taken, UPDATE_GOAL)
    failures = {name: [failure for one in rounds for failure in one.failures] for name, rounds in taken.items()}
    failed = {name: f", {len(failures[name])} of {sum(one.requests for one in taken[name]):,} failed" for name in taken}
    row.argosy, row.peer, row.goal = (
        row.argosy + failed["argosy"],
        row.peer + failed["swarm"],
        f"{row.goal}, none fails",
    )
    row.met, row.note = row.met and not failures["argosy"], "; ".join(failures["argosy"][:3])
    return [row]


def _update_under_load(systems: Systems, name: str, client: Path) -> Taken:
    def connect() -> HTTPConnection:
        return clients.connect(client, clients.resolve(client, "web", 2.0)[0], "web", seconds=2.0)

    with clients.Steady(connect, CLIENTS, 0.02, _PATH) as load:
        begun = time.time()
        systems.by_name[name].update("web")
        seconds = time.time() - begun
    systems.await_healthy(begun, INSTANCES)
    return Taken(seconds, systems.timeline(begun), load.failures, len(load.answers) + len(load.failures))
