"""``make chaos``: kills every kind of actor of a local cluster, under requests and writes.

The cluster has a temporary folder and free ports of its own, and needs no root.
"""

from __future__ import annotations

import random
import signal
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import click

from argosy.cli.demo import application
from argosy.cli.demo.stage import Stage
from argosy.cli.demo.traffic import Traffic, fetch
from argosy.cli.session import ClientSession

from .host_logs import HOST_LOGS
from .real.cluster import Cluster, Writer, running
from .waiting import Timeout, wait_until

_LINE = "{:<24}  {:<28}  {:>10}  {:>15}  {:>13}"
_KEYS = "/chaos"


@contextmanager
def serving(cluster: Cluster) -> Iterator[Traffic]:
    """Start the demo's six API servers behind two load balancers, and a client that never stops asking."""
    with closing(ClientSession(str(cluster.context), "", 60.0)) as session:
        application.submit(Stage(session), session)
        session.ask("kv.put", key="/config/db", value="db.example:5432")
        client = Traffic(application.lb_ports(session))
    client.start()
    try:
        wait_until("six servers behind each balancer", lambda: all(_has_all(port) for port in client.ports))
        yield client
    finally:
        client.stop()


def _has_all(port: int) -> bool:
    return len({fetch(port)["unit"] for _ in range(2 * len(application.APIS))}) == len(application.APIS)


def actors_of(cluster: Cluster) -> dict[str, dict]:
    return {row["path"]: row for row in cluster.ask("actor.list")}


def processes_of_units(cluster: Cluster) -> dict[str, tuple]:
    return {row["unit"]: (row["machine"], row["pid_or_container"], row["restarts"]) for row in cluster.units()}


def kill(cluster: Cluster, path: str) -> float:
    """Kill an actor, and return the seconds until it is seen running again."""
    before = wait_until(f"{path} to be listed", lambda: actors_of(cluster).get(path))

    def is_back() -> bool:
        row = actors_of(cluster).get(path)
        return row is not None and row["restarts"] == before["restarts"] + 1 and row["state"] == "running"

    begun = time.monotonic()
    cluster.ask("actor.kill", path=path)
    wait_until(f"{path} to come back", is_back)
    return time.monotonic() - begun


def kinds_in_order(actors: dict[str, dict], seed: int) -> list[tuple[str, list[str]]]:
    """Return each kind with the paths of its actors, both in an order that the seed decides."""
    paths = defaultdict(list)
    for path in sorted(actors):
        paths[actors[path]["class"]].append(path)
    kinds = sorted(paths.items())
    chance = random.Random(seed)
    chance.shuffle(kinds)
    return [(kind, chance.sample(found, len(found))) for kind, found in kinds]


@dataclass
class Chaos:
    """Kills actors, prints a line for each, and collects the promises that were broken."""

    cluster: Cluster
    client: Traffic
    faults: list[str] = field(default_factory=list)

    def run(self, kinds: list[tuple[str, list[str]]]) -> None:
        """Kill one actor of each kind, on the leader if it has one, since many kinds are idle elsewhere."""
        before = processes_of_units(self.cluster)
        click.echo(_LINE.format("KIND", "ACTOR", "BACK AFTER", "FAILED REQUESTS", "FAILED WRITES"))
        with self.cluster.writer(_KEYS) as writer:
            for kind, paths in kinds:
                on_leader = f"{self.cluster.leader()}/"
                self.strike(kind, next((path for path in paths if path.startswith(on_leader)), paths[0]), writer)
        self.cluster.await_whole()
        after = processes_of_units(self.cluster)
        self.faults += [f"{unit} was restarted or moved" for unit in before if after.get(unit) != before[unit]]
        stored = {item["key"]: item["value"] for item in self.cluster.ask("kv.ls", key=f"{_KEYS}/")["items"]}
        lost = [key for key, value in writer.acknowledged.items() if stored.get(key) != value]
        self.faults += [f"the acknowledged write of {key} is lost" for key in lost]
        click.echo(
            f"{len(kinds)} kinds of actor killed; "
            f"{self.client.failed:,} of {self.client.failed + self.client.good:,} requests failed; "
            f"{len(lost):,} of {len(writer.acknowledged):,} acknowledged writes lost"
        )

    def strike(self, kind: str, path: str, writer: Writer) -> None:
        """Kill an actor, and wait until requests and writes go on."""
        failed_requests = self.client.failed
        failed_writes = len(writer.failures)
        try:
            recovery = f"{kill(self.cluster, path):.2f} s"
        except Timeout:
            recovery = "never"
            self.faults.append(f"{path} has not come back")
        served = self.client.good
        writer.await_more(self.cluster.machines)
        wait_until("more pages", lambda: self.client.good > served + len(self.client.ports))
        failures = (self.client.failed - failed_requests, len(writer.failures) - failed_writes)
        click.echo(_LINE.format(kind, path, recovery, *failures))


@click.command()
@click.option("--seed", type=int, default=lambda: random.randrange(10**6), help="Repeat the order of an earlier run.")
def main(seed: int) -> None:
    """Kill every kind of actor. Fail if one stays away, a unit restarts or an acknowledged write is lost."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # The cluster is then stopped as after Ctrl-C.
    click.echo(f"starting three hosts; 'make chaos SEED={seed}' repeats this order")
    with tempfile.TemporaryDirectory(prefix="argosy-") as folder, running(Path(folder)) as cluster:
        with serving(cluster) as client:
            chaos = Chaos(cluster, client)
            chaos.run(kinds_in_order(actors_of(cluster), seed))
        if faults := chaos.faults + HOST_LOGS.new_defects():
            raise click.ClickException("\n".join([*faults, cluster.host_logs()]))
    click.echo("every actor came back, and no unit restarted")


if __name__ == "__main__":
    main()
