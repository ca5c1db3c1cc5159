"""``argosy doctor`` on a local cluster: things are broken, and the commands that it prints repair them."""

from __future__ import annotations

import json
import shlex
import socket
from pathlib import Path
from typing import Any

import pytest

from ...waiting import wait_until
from ..cluster import STAYS, Cluster, run_argosy


def examine(cluster: Cluster, *before: str) -> dict[str, Any]:
    """The report; the disks of the machine that runs the tests may be nearly full."""
    done = cluster.argosy(*before, "doctor", "--json", "--skip", "disks")
    report: dict[str, Any] = json.loads(done.stdout)
    assert bool(done.returncode) == bool(report["problems"]), done.stderr
    return report


def problem(cluster: Cluster, ident: str) -> dict[str, str]:
    """Wait for the problem whose id begins so."""

    def found() -> dict[str, str] | None:
        return next((one for one in examine(cluster)["problems"] if one["id"].startswith(ident)), None)

    return wait_until(f"the problem {ident}", found)


def fix(cluster: Cluster, found: dict[str, str], **blanks: str) -> None:
    for command in found["fix"].split(" && "):
        program, *words = shlex.split(command)
        assert program == "argosy"
        cluster.ok(*(blanks.get(word, word) for word in words))


def await_health(cluster: Cluster, *before: str) -> None:
    wait_until("every check to pass", lambda: set(examine(cluster, *before)["checks"].values()) == {"ok", "unused"})


def test_the_fixes_of_units_and_volumes_end_their_problems(cluster: Cluster, tmp_path: Path) -> None:
    ready = tmp_path / "ready"
    text = f"[Service]\nExecStart=/bin/sh -c 'test -e {ready} && exec sleep 9999'\n[X-Argosy]\n{STAYS}\nUpdate=monitor 1s\n"
    cluster.submit("web.service", text)
    cluster.argosy("unit", "start", "web")
    failed = problem(cluster, "unit-failed/web.service")
    assert failed["reason"] == "exit status 1"
    printed = cluster.argosy("doctor")
    assert printed.returncode == 1 and "\n    argosy unit restart web.service\n" in printed.stdout
    ready.touch()
    fix(cluster, failed)
    checked = cluster.write_unit("web.service", f"{text}HealthCheck=exec:/bin/true\n")
    fix(cluster, problem(cluster, "no-health-check/web.service"), FILE=str(checked))
    await_health(cluster)
    cluster.destroy("web")


@pytest.mark.parametrize("program", ["/bin/false", "/bin/true"])
def test_a_unit_that_has_ended_runs_with_its_corrected_file(cluster: Cluster, program: str) -> None:
    text = f"[Service]\nExecStart={program}\n[X-Argosy]\n{STAYS}\nUpdate=monitor 1s\n"
    cluster.submit("typo.service", text)
    cluster.argosy("unit", "start", "typo")
    assert "argosy unit update FILE" in problem(cluster, "unit-failed/typo.service")["remedy"]
    cluster.ok("unit", "update", str(cluster.write_unit("typo.service", text.replace(program, "/bin/sleep 9999"))))
    wait_until("it to run", lambda: cluster.row("typo.service")["active"] == "active")
    cluster.destroy("typo")


def test_a_reader_gets_every_check(cluster: Cluster, tmp_path: Path) -> None:
    cluster.ok("access", "grant", "bob", "--out", str(tmp_path / "bob.toml"))
    await_health(cluster, "--context", str(tmp_path / "bob.toml"))
    cluster.ok("access", "revoke", "bob")
    refused = run_argosy(cluster.home, "--context", str(tmp_path / "bob.toml"), "doctor")
    assert refused.returncode == 3 and "argosy access grant" in refused.stdout and "ok:" not in refused.stdout


def test_a_target_that_refuses_notifications_is_a_problem(cluster: Cluster) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        cluster.argosy("notify", "add", f"json://127.0.0.1:{closed.getsockname()[1]}/")
        cluster.argosy("notify", "test")
        name = shlex.split(problem(cluster, "notification/")["fix"])[-1]
    cluster.ok("notify", "remove", name)


def test_its_command_brings_a_lost_quorum_back(cluster: Cluster) -> None:
    cluster.local("kill", "m3")
    assert problem(cluster, "machine-lost/")["fix"].startswith("argosy local boot m3")
    cluster.local("pause", "m2")
    lost = problem(cluster, "no-quorum")
    assert "m2, m3" in lost["reason"]
    fix(cluster, lost)
    await_health(cluster)
