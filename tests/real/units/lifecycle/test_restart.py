"""``Restart=`` and the start rate limit."""

from __future__ import annotations

import signal
from functools import partial
from pathlib import Path

from argosy_core.rules.unitfile.directives.keys import RESTART

from ....waiting import wait_until
from ...cluster import Cluster, signal_process
from .services import UNIT, main_pid, service_file, started_pids

#: systemd.service(5), "Exit causes and the effect of the Restart= settings".
CAUSES: dict[str, tuple[str, set[str]]] = {
    "clean-exit": ("exit 0", {"always", "on-success"}),
    "clean-signal": (f"signal {signal.SIGTERM.value}", {"always", "on-success"}),
    "unclean-exit": ("exit 3", {"always", "on-failure"}),
    "unclean-signal": (f"signal {signal.SIGKILL.value}", {"always", "on-failure", "on-abnormal", "on-abort"}),
}


def test_restart_forms(cluster: Cluster, tmp_path: Path) -> None:
    """Every Restart= setting with every way in which a process ends, as systemd's table says."""
    expected: dict[str, bool] = {}
    for cause, (words, restarting) in CAUSES.items():
        for setting in RESTART:
            name = f"{cause}-{setting}"
            cluster.submit(
                name,
                service_file(
                    f"ExecStart={UNIT} mark {tmp_path}/{name}.runs once {tmp_path}/{name} {words}",
                    f"Restart={setting}",
                    "RestartSec=50ms",
                ),
            )
            expected[name] = setting in restarting
    cluster.ask("unit.start", units=list(expected), no_block=True)

    def settled() -> bool:
        rows = {row["unit"].removesuffix(".service"): row for row in cluster.units()}
        return all(
            (rows[name]["active"], rows[name]["restarts"], len(started_pids(tmp_path / f"{name}.runs")))
            == (("active", 1, 2) if restarts else ("failed" if name.startswith("unclean") else "inactive", 0, 1))
            for name, restarts in expected.items()
        )

    wait_until("every unit to be as the table says", settled)


def test_start_limit(cluster: Cluster, tmp_path: Path) -> None:
    """After StartLimitBurst starts within the interval the unit fails with its last result.

    Another ``unit start`` resets the limit.
    """
    runs = tmp_path / "runs"
    cluster.submit(
        "limited",
        service_file(
            f"ExecStart={UNIT} mark {runs} exit 1",
            "Restart=always",
            "RestartSec=20ms",
            "StartLimitBurst=3",
            "StartLimitIntervalSec=60",
        ),
    )
    cluster.ask("unit.start", units=["limited"], no_block=True)
    wait_until("the limit", lambda: cluster.row("limited")["active"] == "failed")
    row = cluster.row("limited")
    assert (row["result"], len(started_pids(runs))) == ("exit-code", 3)
    shown = cluster.argosy("unit", "status", "limited")
    assert shown.returncode == 1
    assert "failed" in shown.stdout
    cluster.ok("unit", "start", "--no-block", "limited")
    wait_until("three more", lambda: len(started_pids(runs)) == 6 and cluster.row("limited")["active"] == "failed")


def _restarted(cluster: Cluster, unit: str, count: int, old: int) -> bool:
    row = cluster.row(unit)
    return (row["restarts"], row["active"]) == (count, "active") and row["pid_or_container"] not in (None, old)


def test_a_killed_process_is_restarted_in_place(cluster: Cluster) -> None:
    """The counter grows with each restart; machine and fence stay."""
    cluster.submit("phoenix", service_file(f"ExecStart={UNIT} sleep", "Restart=on-failure", "RestartSec=50ms"))
    cluster.start("phoenix")
    first = cluster.row("phoenix")
    for count in (1, 2):
        old = main_pid(cluster, "phoenix")
        signal_process(old, signal.SIGKILL)
        wait_until("the restart", partial(_restarted, cluster, "phoenix", count, old))
    last = cluster.row("phoenix")
    assert (last["machine"], last["fence"]) == (first["machine"], first["fence"])
