"""A machine whose kernel answers loses a replicated database that does not work there, with real Docker and Ceph."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from bench import half_dead

from ...waiting import wait_until
from ..network.images import MUSL
from ..network.machine import Machine
from ..network.site import Site
from .site import await_storage, missing, storage_site

pytestmark = [pytest.mark.thorough, pytest.mark.skipif(bool(missing()), reason=missing())]

STORE = f"""[Container]
Image={MUSL}
Pull=never
Exec=probe serve 8080
Volume=data:/data
[Service]
Restart=always
[X-Argosy]
VolumeStorage=data block size=64M
OnPartition=keep
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """Its grace period is longer than the tests wait."""
    with storage_site(tmp_path_factory.mktemp("half-dead"), size="2G", network="routes") as site:
        site.ok("cluster", "stall-grace", "5min")
        site.submit({"store.container": STORE})
        site.ok("unit", "start", "store")
        yield site


def containers(machine: Machine) -> list[str]:
    return machine.ok("docker", "ps", "--quiet", "--filter", "label=argosy.unit=store.service").split()


def append(machine: Machine, container: str, word: str) -> list[str]:
    """Add a word to a file on the volume, and sync it; returns all its words."""
    script = f"echo {word} >>/data/rows && sync /data/rows /data && cat /data/rows"
    return machine.ok("docker", "exec", container, "sh", "-c", script).split()


def guard_reports(machine: Machine) -> float:
    page = machine.ok("curl", "--silent", "--noproxy", "*", "127.0.0.1:4001/metrics")
    (line,) = [line for line in page.splitlines() if line.startswith("argosy_transport_guard_reports_total ")]
    return float(line.split()[1])


def await_guard(site: Site, home: Machine) -> None:
    """Wait until the other voters hear from a machine's guard, which finds a new container only at its next poll."""
    before = {machine: guard_reports(machine) for machine in site.machines.values() if machine is not home}
    wait_until(
        "the guard's report", lambda: all(guard_reports(voter) > count for voter, count in before.items()), look_s=1
    )


def settled_home(site: Site) -> tuple[Machine, str]:
    def is_settled() -> bool:
        return all(row["state"] == "ready" and not row["problems"] for row in site.json("machine", "list"))

    wait_until("machines without problems", is_settled)
    await_storage(site)
    wait_until("one copy", lambda: sum(len(containers(machine)) for machine in site.machines.values()) == 1)
    return site.container("store")


def successor(site: Site, victim: Machine) -> tuple[Machine, str]:
    others = [machine for machine in site.machines.values() if machine is not victim]
    return wait_until("a successor", lambda: [(one, found) for one in others for found in containers(one)])[0]


def test_a_container_that_outlives_its_engine_serves_until_a_drain_moves_it(site: Site) -> None:
    victim, container = settled_home(site)
    rows, process = append(victim, container, "killed"), victim.process_of(container)
    with half_dead.without_engine(victim, [], "KILL"):
        wait_until("the report", lambda: "engine down" in str(site.json("machine", "list")))
        assert process.exists()
        site.ok("machine", "drain", "--no-block", victim.name)
        assert append(*successor(site, victim), "drained") == [*rows, "drained"] and not process.exists()
    site.ok("machine", "undrain", victim.name)
    wait_until("the removal", lambda: not victim.ok("docker", "ps", "-aq", "--filter", f"id={container}"))


@pytest.mark.parametrize("fault", ["stuck", "without_engine", "without_storage", "without_large_packets"])
def test_the_database_moves_with_its_synced_writes(site: Site, fault: str) -> None:
    victim, container = settled_home(site)
    rows = append(victim, container, fault)
    await_guard(site, victim)
    with getattr(half_dead, fault)(victim, list(site.machines.values())):
        assert append(*successor(site, victim), "moved") == [*rows, "moved"]
    assert append(*settled_home(site), "back") == [*rows, "moved", "back"]
