"""The commands with which operators change and inspect units."""

from __future__ import annotations

import os
import re
import signal
from pathlib import Path

from ....waiting import wait_until
from ...cluster import Cluster, alive, processes_of
from .services import METADATA, UNIT, main_pid, service_file


def test_restart_and_replace(cluster: Cluster) -> None:
    """``unit restart`` starts a new process on the same machine.

    ``submit`` changes an existing unit only with ``--replace``, and then the new content runs.
    """
    path = cluster.write_unit("content.service", service_file(f"ExecStart={UNIT} sleep", "Environment=A=1"))
    cluster.ok("unit", "start", str(path))
    before = cluster.row("content")
    first = main_pid(cluster, "content")
    cluster.ok("unit", "restart", "content")
    second = main_pid(cluster, "content")
    after = cluster.row("content")
    assert second != first
    assert not alive(first)
    assert (after["machine"], after["fence"], after["hash"]) == (before["machine"], before["fence"], before["hash"])

    other = service_file(f"ExecStart={UNIT} sleep", "Environment=A=2")
    path.write_text(other)
    kept = cluster.argosy("unit", "submit", str(path))
    assert kept.returncode == 0
    assert "--replace" in kept.stderr
    assert cluster.row("content")["hash"] == before["hash"]
    assert main_pid(cluster, "content") == second
    cluster.ok("unit", "submit", "--replace", str(path))
    assert cluster.ok("unit", "cat", "content") == other
    wait_until(
        "the new content to run",
        lambda: (
            (r := cluster.row("content"))["hash"] != before["hash"]
            and r["active"] == "active"
            and r["pid_or_container"] not in (None, second)
        ),
    )
    assert not alive(second)
    environ = Path(f"/proc/{main_pid(cluster, 'content')}/environ").read_bytes().split(b"\0")
    assert b"A=2" in environ
    cluster.ok("unit", "submit", "--replace", str(path))  # the same again is no change
    assert cluster.json("unit", "submit", "--replace", str(path)) == [{"unit": "content.service", "change": "none"}]


def test_load_stop_unload_destroy(cluster: Cluster) -> None:
    """A unit goes through fleetctl's states: loaded, launched, loaded, inactive and destroyed.

    A destroyed unit leaves no process and no key, and its fence numbers only increase.
    """
    path = cluster.write_unit("life.service", service_file(f"ExecStart={UNIT} sleep"))
    cluster.ok("unit", "submit", str(path))
    assert (cluster.row("life")["desired"], cluster.row("life")["machine"]) == ("inactive", "")
    assert "nobody asked" in cluster.ok("unit", "why", "life")
    cluster.ok("unit", "load", "life")
    row = cluster.row("life")
    assert (row["desired"], row["active"], row["machine"] != "") == ("loaded", "inactive", True)
    cluster.ok("unit", "start", "life")
    pid = main_pid(cluster, "life")
    assert cluster.argosy("unit", "status", "life").returncode == 0
    cluster.ok("unit", "stop", "life")
    stopped = cluster.row("life")
    assert (stopped["desired"], stopped["active"], stopped["machine"]) == ("loaded", "inactive", row["machine"])
    assert not alive(pid)
    cluster.ok("unit", "start", "life")
    fence = cluster.row("life")["fence"]
    cluster.ok("unit", "unload", "life")
    assert (cluster.row("life")["desired"], cluster.row("life")["machine"]) == ("inactive", "")
    cluster.ok("unit", "start", "life")
    assert cluster.row("life")["fence"] > fence
    cluster.ok("unit", "destroy", "life")
    assert cluster.rows("life") == []
    assert [p for p in processes_of(cluster.dir) if "unit.py" in p.command or "life" in p.command] == []
    assert list(cluster.dir.glob("m*/units/life*")) == []
    gone = cluster.argosy("unit", "destroy", "life")
    assert gone.returncode == 1
    assert "unknown unit life.service" in gone.stderr


def test_ranges_and_listings(cluster: Cluster) -> None:
    """A range starts that many instances, spread evenly; the listing has the contract's keys."""
    cluster.submit("many@.service", service_file(f"ExecStart={UNIT} sleep"))
    cluster.ok("unit", "start", "many@{1..6}")
    rows = cluster.json("unit", "list")
    assert [row["unit"] for row in rows] == [f"many@{n}.service" for n in range(1, 7)]
    assert sorted(row["machine"] for row in rows) == ["m1", "m1", "m2", "m2", "m3", "m3"]
    wanted = {
        "unit",
        "machine",
        "desired",
        "load",
        "active",
        "sub",
        "health",
        "restarts",
        "hash",
        "pid_or_container",
        "since_s",
    }
    assert all(wanted <= set(row) for row in rows)
    files = {row["unit"]: row for row in cluster.json("unit", "files")}
    assert files["many@.service"]["desired"] == "inactive"
    assert files["many@3.service"]["hash"] == files["many@.service"]["hash"]
    machines = {row["name"]: row for row in cluster.json("machine", "list")}
    assert {name: row["units"] for name, row in machines.items()} == {"m1": 2, "m2": 2, "m3": 2}
    assert {name: row["metadata"] for name, row in machines.items()} == METADATA


def test_logs(cluster: Cluster) -> None:
    """What a unit prints, in order, from whichever machine; ``-n`` limits it."""
    cluster.submit(
        "talker",
        service_file(
            "Type=oneshot",
            "RemainAfterExit=yes",
            "ExecStart=/bin/sh -c 'for i in 1 2 3 4 5; do echo line $$i; done; echo last >&2'",
        ),
    )
    cluster.start("talker")
    wait_until("the lines", lambda: cluster.log("talker")[-1:] == ["last"])
    assert cluster.log("talker") == [*(f"line {n}" for n in range(1, 6)), "last"]
    shown = cluster.json("unit", "logs", "-n", "2", "talker")
    assert [line["text"] for line in shown] == ["line 5", "last"]


def test_status_shows_processes_and_history(cluster: Cluster) -> None:
    """The tree with memory and time; each run with how it ended; the move from a machine that was lost."""
    script = "sleep 300 & wait"
    own = "LostAfter=0s"
    cluster.submit(
        "tree.service", service_file(f"ExecStart=/bin/sh -c '{script}'", "Restart=always", "RestartSec=50ms", own=own)
    )
    cluster.start("tree")
    before = main_pid(cluster, "tree.service")
    shown = cluster.ok("unit", "status", "tree")
    assert f"sh -c {script}" in shown and "└ sleep 300" in shown, shown
    assert re.search(r" [\d.]+M +[\d.]+s ", shown), shown
    os.kill(before, signal.SIGKILL)
    wait_until("it runs again", lambda: main_pid(cluster, "tree.service") != before)

    def events() -> list[list[str]]:
        return [[row["event"], row["detail"]] for row in cluster.json("unit", "history", "tree")]

    wanted = [["started", ""], ["ended", "signal, SIGKILL"], ["started", ""]]
    wait_until("its history", lambda: events() == wanted)
    [row] = cluster.rows("tree.service")
    cluster.local("kill", row["machine"])
    try:
        wait_until(
            "it moved",
            lambda: (
                cluster.row("tree.service")["machine"] not in ("", row["machine"])
                and cluster.row("tree.service")["active"] == "active"
            ),
        )
        left = [r for r in cluster.json("unit", "history", "tree") if r["event"] == "left"]
        assert [(r["machine"], "its machine was lost" in r["detail"]) for r in left] == [(row["machine"], True)]
    finally:
        cluster.local("boot", row["machine"])
        cluster.await_ready("m1", "m2", "m3")


def test_drop_ins_and_other_names(cluster: Cluster, tmp_path: Path) -> None:
    """A drop-in is submitted with its unit; a unit can be named by its Alias=, also in a dependency."""
    path = cluster.write_unit("main.service", f"[Service]\nExecStart={UNIT} hold\n[Install]\nAlias=other.service\n")
    folder = path.with_name("main.service.d")
    folder.mkdir()
    (folder / "10-more.conf").write_text("[Service]\nExecStart=\nExecStart=/bin/sleep 777\n")
    (folder / "20-bad.conf").write_text("[Service]\nNoSuchKey=1\n")
    refused = cluster.argosy("unit", "submit", str(path))
    assert (refused.returncode, "20-bad.conf:2:11: NoSuchKey" in refused.stderr) == (2, True), refused.stderr
    (folder / "20-bad.conf").unlink()
    cluster.ok("unit", "submit", str(path))
    cluster.submit(
        "user.service", "[Unit]\nRequires=other.service\nAfter=other.service\n[Service]\nExecStart=/bin/sleep 778\n"
    )
    cluster.start("user")
    assert cluster.row("main.service")["active"] == "active"
    assert "sleep 777" in cluster.ok("unit", "status", "other")
    assert "# main.service.d/10-more.conf" in cluster.ok("unit", "cat", "other")
    clash = cluster.argosy(
        "unit", "submit", str(cluster.write_unit("other.service", "[Service]\nExecStart=/bin/true\n"))
    )
    assert "other.service is another name of main.service" in clash.stderr
    cluster.ok("unit", "stop", "other")
    assert [cluster.row(u)["active"] for u in ("main.service", "user.service")] == ["inactive", "inactive"]


def test_a_unit_leaves_several_machines_at_once(cluster: Cluster) -> None:
    """A global unit is restricted to one machine: both removals are recorded, and nothing else waits for it."""
    everywhere = service_file("ExecStart=/bin/sleep 999", fleet="Global=true")
    cluster.submit("all.service", everywhere)
    cluster.start("all")
    assert len(cluster.rows("all.service")) == 3
    cluster.submit("all.service", everywhere.replace("Global=true", "Global=true\nMachineMetadata=disk=ssd"))
    wait_until("it is in one place", lambda: [row["machine"] for row in cluster.rows("all.service")] == ["m3"])
    left = [row["machine"] for row in cluster.json("unit", "history", "all") if row["event"] == "left"]
    assert sorted(left) == ["m1", "m2"]
