"""The unit files under ``examples/units`` are accepted, and run."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import Cluster, running
from ..engine import IMAGE, EngineHere, missing, running_engine

EXAMPLES = Path(__file__).parents[3] / "examples" / "units"
DISKS = {"m1": {"disk": "ssd"}, "m2": {"disk": "tape"}, "m3": {"disk": "hdd"}}


@pytest.fixture(scope="module")
def engine() -> Iterator[EngineHere | None]:
    """An engine with the image that the examples name; None if no engine can run here."""
    if missing():
        yield None
        return
    with running_engine() as made:
        client = made.client()
        client.tag(IMAGE, "busybox", "latest")
        client.close()
        yield made


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, engine: EngineHere | None) -> Iterator[Cluster]:
    """Three machines with different disks."""
    settings = {"engine": engine.url} if engine is not None else {}
    with running(tmp_path_factory.mktemp("cluster"), metadata=DISKS, **settings) as made:
        yield made
        made.destroy_all()


def _files(folder: str) -> list[str]:
    return sorted(str(path) for path in (EXAMPLES / folder).iterdir())


def test_the_examples_are_accepted(cluster: Cluster) -> None:
    """None of them has an error."""
    files = _files("fleet") + _files("quadlet")
    assert len(files) >= 9
    found = cluster.json("unit", "verify", *files)
    assert [row["problems"] for row in found] == [[] for _ in files]


def test_the_fleet_examples_run(cluster: Cluster) -> None:
    """They cover one instance per machine, sidekicks, global units and timers."""
    cluster.ok("unit", "submit", *_files("fleet"))
    cluster.ok("unit", "start", "hello", "web@{1..3}", "web-sidekick@{1..3}", "monitor", "tick.timer")
    assert sorted(cluster.row(f"web@{n}")["machine"] for n in (1, 2, 3)) == ["m1", "m2", "m3"]
    assert sorted(row["machine"] for row in cluster.rows("monitor")) == ["m1", "m3"]
    wait_until("hello", lambda: "Hello World" in cluster.log("hello"))

    def announced() -> dict[str, str]:
        answer = cluster.http(1, "GET", "/v2/keys/sidekick/web")
        nodes = answer.json()["node"].get("nodes", []) if answer.status == 200 else []
        return {node["key"].rsplit("/", 1)[1]: node["value"] for node in nodes}

    where = {str(n): cluster.row(f"web@{n}")["machine"] for n in (1, 2, 3)}
    wait_until("all three are announced", lambda: announced() == where)
    cluster.ok("unit", "stop", "web@2")
    wait_until("its sidekick went with it", lambda: cluster.row("web-sidekick@2")["active"] == "inactive")
    wait_until("it is announced no more", lambda: "2" not in announced())
    wait_until("a tick", lambda: bool(cluster.log("tick")))


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_the_quadlet_examples_run(cluster: Cluster) -> None:
    """They are a sleeper, an unprivileged web server with its own health check, and a job."""
    for path in _files("quadlet"):
        text = Path(path).read_text()
        # the engine of the tests has no firewall rules for its bridge
        bridged = text if "Network=" in text else text.replace("[Container]\n", "[Container]\nNetwork=none\n")
        cluster.write_unit(Path(path).name, bridged)
        cluster.ok("unit", "submit", str(cluster.home / Path(path).name))
    cluster.ok("unit", "start", "sleep", "web", "job")
    assert cluster.row("sleep")["sub"] == "running"
    row = cluster.row("web")
    assert (row["active"], row["health"]) == ("active", "passing")
    assert (
        cluster.http(1, "GET", "/v2/keys/services/web/web").json()["node"]["value"].endswith(f":{row['ports']['http']}")
    )
    assert cluster.row("job")["sub"] == "exited"
    wait_until("what it did", lambda: "done by job.service" in cluster.log("job"))
