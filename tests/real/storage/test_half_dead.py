"""A machine whose kernel answers loses a replicated database that does not work there, with real Docker and Ceph.

The probes that judge an update find such faults before a database meets them.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy_core.rules.updates.probes import MachineProbe
from bench.outages import half_dead
from bench.storage.machines import send, stopped

from ...waiting import wait_until
from ..network.images import MUSL
from ..network.machine import Machine
from ..network.site import Site
from .probes import broken, failures
from .site import await_storage, ceph_config, missing, storage_site

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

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


def probed_machine(site: Site) -> Machine:
    """Return a machine without the database, once all its probes pass."""
    home, _ = settled_home(site)
    site.ok("ingress", "enable")
    machine = next(machine for machine in site.machines.values() if machine is not home)
    wait_until("probes that pass", lambda: not failures(site, machine, *MachineProbe), look_s=2)
    return machine


def test_probes_find_a_broken_runc_and_broken_mounts_and_leave_nothing(site: Site) -> None:
    machine = probed_machine(site)
    with broken(machine, "runc"), broken(machine, "mkfs.ext4"):
        found = failures(site, machine, "container", "block-volume")
    assert "runc" in found["container"] and "could not be mounted" in found["block-volume"]
    assert ".probe" not in machine.ok("docker", "ps", "--all")
    assert "argosy-scratch" not in machine.ok("cat", "/proc/mounts")
    assert "argosy-scratch" not in site[1].ok("rbd", "-c", str(ceph_config(site, 1)), "ls", "volumes")


def test_probes_find_a_closed_firewall_a_hung_proxy_and_a_broken_osd(site: Site) -> None:
    machine = probed_machine(site)
    machine.ok("nft", "add table ip bad; add chain ip bad f { type filter hook forward priority 0; policy drop; }")
    found = failures(site, machine, "network")
    machine.ok("nft", "delete table ip bad")
    assert "its containers do not" in found["network"]

    with stopped(machine, r"\S*haproxy "):
        found = failures(site, machine, "ingress")
    assert "HAProxy does not answer" in found["ingress"]

    with broken(machine, "ceph-osd"):
        send(machine, "KILL", r"\S*ceph-osd ")
        found = wait_until("a failure", lambda: failures(site, machine, "storage"), look_s=2)
    assert "argosy-storage-osd" in found["storage"]


def test_a_machine_that_returns_without_runc_is_in_quarantine_until_a_good_reboot(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The host that finds the fault repeats its probes for 45 seconds, instead of 15 minutes."""
    (tmp_path / "sitecustomize.py").write_text("from argosy_core.rules.updates import rounds\nrounds.RETURN_S = 45.0\n")
    machine = probed_machine(site)
    number = int(machine.name.removeprefix("h"))
    marker = site.folder / "rebooting"
    options = ("--reboot-command", f"touch {marker}")

    def reboot() -> None:
        order = ("machine", "reboot", "--no-block", machine.name)
        wait_until("the order", lambda: site.argosy(*order).returncode == 0, look_s=2)
        wait_until("the reboot", marker.exists)
        site.cut_power(number)
        marker.unlink()
        site.power_on_without_host(number)

    def await_round(state: str) -> None:
        wait_until(state, lambda: f'"{state}"' in site.argosy("machine", "updates", "--json").stdout, look_s=3)

    site.kill(number)
    site.start(number, *options)
    site.ok("release", "policy", "--trial-limit", "30s", "--commit-after", "1s")
    reboot()
    with broken(machine, "runc"), monkeypatch.context() as patch:
        patch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
        site.start(number, *options)
        await_round("halted")
        wait_until("the quarantine", lambda: "quarantined" in site.ok("machine", "list"), look_s=2)
    assert "the container probe fails" in site.argosy("doctor", "--json").stdout

    site.kill(number)
    site.start(number, *options)
    site.ok("release", "policy", "--trial-limit", "5min")
    site.ok("machine", "reboot", "--cancel")
    reboot()
    site.start(number, *options)
    await_round("done")
    assert "quarantined" not in site.ok("machine", "list")
