"""Global units, conflicts, dependencies and machine metadata."""

from __future__ import annotations

import signal
from pathlib import Path

from ....waiting import wait_until
from ...cluster import Cluster, signal_process
from .services import UNIT, main_pid, service_file, started_pids


def test_global_units_run_everywhere(cluster: Cluster) -> None:
    """Global=true is one on each machine that fits, also on one that comes back."""
    cluster.submit("agent", service_file(f"ExecStart={UNIT} sleep", fleet="Global=true"))
    cluster.submit("ssd", service_file(f"ExecStart={UNIT} sleep", fleet="Global=true\nMachineMetadata=disk=ssd"))
    cluster.start("agent", "ssd")

    def everywhere() -> bool:
        rows = [row for row in cluster.rows("agent") if row["active"] == "active"]
        return sorted(row["machine"] for row in rows) == cluster.names()

    wait_until("one on each machine", everywhere)
    assert [row["machine"] for row in cluster.rows("ssd")] == ["m3"]
    victim = next(m for m in cluster.names() if m != cluster.leader())
    cluster.local("kill", victim)
    wait_until("the machine to be lost", lambda: cluster.states()[victim] == "lost")
    cluster.local("boot", victim)
    cluster.await_whole()
    wait_until("one on each machine again", everywhere)


def test_conflicts(cluster: Cluster) -> None:
    """Units that exclude each other are on different machines; one too many waits, and says why."""
    cluster.submit("alone@.service", service_file(f"ExecStart={UNIT} sleep", fleet="Conflicts=alone@*.service"))
    cluster.start("alone@1", "alone@2", "alone@3")
    assert sorted(row["machine"] for row in cluster.units()) == cluster.names()
    done = cluster.argosy("--timeout", "2", "unit", "start", "alone@4")
    assert done.returncode == 4
    assert "no machine qualifies" in done.stderr
    why = cluster.ask("unit.why", unit="alone@4")
    assert all("Conflicts=alone@*.service matches alone@" in text for text in why["machines"].values())
    freed = cluster.row("alone@2")["machine"]
    cluster.destroy("alone@2")
    wait_until("the place to be taken", lambda: cluster.row("alone@4")["active"] == "active")
    assert cluster.row("alone@4")["machine"] == freed


def test_units_that_depend_on_each_other_on_different_machines(cluster: Cluster, tmp_path: Path) -> None:
    """Started in order, held with a reason, stopped in the other order, and bound together."""
    ready = tmp_path / "ready"
    db = f"ExecStart={UNIT} await {ready} notify READY=1 sleep"
    cluster.submit(
        "db",
        service_file(
            db, "Type=notify", f"ExecStopPost=/bin/sh -c 'echo db >> {tmp_path}/stopped'", fleet="Conflicts=web*"
        ),
    )
    web = service_file(
        f"ExecStart={UNIT} mark {tmp_path}/web sleep",
        f"ExecStopPost=/bin/sh -c 'sleep 0.3; echo web >> {tmp_path}/stopped'",
    )
    cluster.submit("web", f"[Unit]\nBindsTo=db.service\nAfter=docker.service\n{web}")
    cluster.ask("unit.start", units=["web"], no_block=True)
    wait_until("db to start", lambda: cluster.row("db")["sub"] == "start")
    wait_until(
        "the reason",
        lambda: "it comes after db.service, which is starting" in cluster.ask("unit.why", unit="web")["reason"],
    )
    assert started_pids(tmp_path / "web") == []
    ready.touch()
    cluster.start("web")
    assert cluster.row("web")["machine"] != cluster.row("db")["machine"]
    wait_until("web's mark", lambda: len(started_pids(tmp_path / "web")) == 1)
    signal_process(main_pid(cluster, "db"), signal.SIGKILL)
    wait_until("web to stop", lambda: not cluster.row("web")["pid_or_container"])
    wait_until(
        "the reason", lambda: "BindsTo=db.service, which is failed" in cluster.ask("unit.why", unit="web")["reason"]
    )
    cluster.start("db")
    wait_until("web to be back", lambda: len(started_pids(tmp_path / "web")) == 2)
    (tmp_path / "stopped").unlink()
    cluster.ok("unit", "stop", "db")
    assert (tmp_path / "stopped").read_text().split() == ["web", "db"]


def test_machine_of_and_metadata(cluster: Cluster) -> None:
    """A unit with MachineOf= follows another one; metadata choose the machine, or none."""
    cluster.submit("lead", service_file(f"ExecStart={UNIT} sleep", fleet="MachineMetadata=zone=a"))
    cluster.submit("follow", service_file(f"ExecStart={UNIT} sleep", fleet="MachineOf=lead.service"))
    cluster.submit(
        "fast", service_file(f"ExecStart={UNIT} sleep", fleet="MachineMetadata=zone=a zone=b\nMachineMetadata=disk=ssd")
    )
    cluster.submit("never", service_file(f"ExecStart={UNIT} sleep", fleet="MachineMetadata=zone=z"))
    cluster.ask("unit.start", units=["follow", "never"], no_block=True)
    wait_until("the reason", lambda: "no machine qualifies" in cluster.ask("unit.why", unit="follow")["reason"])
    cluster.start("lead", "fast")
    assert (cluster.row("lead")["machine"], cluster.row("fast")["machine"]) == ("m1", "m3")
    wait_until("the follower", lambda: cluster.row("follow")["active"] == "active")
    assert cluster.row("follow")["machine"] == "m1"
    why = cluster.ask("unit.why", unit="never")
    assert (cluster.row("never")["machine"], set(why["machines"])) == ("", set(cluster.names()))
    assert "zone=z: it is a" in why["machines"]["m1"]
    cluster.ok("unit", "unload", "lead")
    wait_until("the follower to leave with it", lambda: cluster.row("follow")["machine"] == "")
