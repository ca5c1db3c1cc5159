"""A local cluster's directories: made once, refused when they are something else."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from argosy.cli.main import cli
from argosy.cli.provision import local_cluster
from argosy.host.config import load
from argosy.host.membership import Membership


def test_layout(tmp_path: Path) -> None:
    """One directory, configuration and identity per machine; the documented ports; only the
    owner can read secrets."""
    local_cluster.create(tmp_path / "c", 3, 100)
    homes = local_cluster.homes(tmp_path / "c")
    assert [home.name for home in homes] == ["m1", "m2", "m3"]
    machines = set()
    for number, home in enumerate(homes, 1):
        config = load(str(home / "host.toml"), {})
        assert (config.name, config.transport) == (f"m{number}", f"127.0.0.1:{7100 + number}")
        assert config.client == [f"127.0.0.1:{4100 + number}"]
        membership = Membership.load(home)
        assert membership is not None
        machines.add(membership.machine)
        for path in home.rglob("*"):
            if path.suffix == ".key":
                assert path.stat().st_mode & 0o077 == 0, path
    assert len(machines) == 3


@pytest.mark.parametrize("other", ["link", "c/m1/.."])
def test_a_machine_is_killed_through_another_path_to_its_cluster(tmp_path: Path, other: str) -> None:
    local_cluster.create(tmp_path / "c", 1, 100)
    (tmp_path / "link").symlink_to("c")
    home = tmp_path / "c" / "m1"
    words = [sys.executable, "-c", "print(flush=True); input()", "start", "--config", str(home / "host.toml")]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
        host.stdout.readline()
        (home / "lock").write_text(str(host.pid))
        assert CliRunner().invoke(cli, ["local", "kill", "m1", "--dir", str(tmp_path / other)]).exit_code == 0
    assert host.returncode == -signal.SIGKILL


def test_made_once(tmp_path: Path) -> None:
    """The same settings change nothing; others are refused, and the error names the current ones."""
    local_cluster.create(tmp_path / "c", 3, 100)
    before = {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    local_cluster.create(tmp_path / "c", 3, 100)
    with pytest.raises(local_cluster.LocalError, match="3 machines at port offset 100"):
        local_cluster.create(tmp_path / "c", 5, 100)
    with pytest.raises(local_cluster.LocalError, match="3 machines at port offset 100"):
        local_cluster.create(tmp_path / "c", 3, 200)
    assert {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()} == before


@pytest.mark.parametrize(("machines", "offset"), [(0, 0), (100, 0), (3, -1), (3, 50_001)])
def test_numbers_out_of_range(tmp_path: Path, machines: int, offset: int) -> None:
    """The error names the accepted range, and nothing is created."""
    with pytest.raises(local_cluster.LocalError, match="0 to 50000|1 to 99"):
        local_cluster.create(tmp_path / "c", machines, offset)
    assert not (tmp_path / "c").exists()


def test_no_cluster_and_no_machine(tmp_path: Path) -> None:
    """Each error says what exists, and what to do."""
    with pytest.raises(local_cluster.LocalError, match=r"'argosy up --dir .*' makes one"):
        local_cluster.kill(tmp_path, "m1")
    with pytest.raises(local_cluster.LocalError, match=r"holds no local cluster to stop; 'argosy app stop APP'"):
        local_cluster.down(tmp_path)
    local_cluster.create(tmp_path, 2, 100)
    for name in ("m3", "m0", "../m1", ""):
        with pytest.raises(local_cluster.LocalError, match="m1, m2"):
            local_cluster.boot(tmp_path, name)
    with pytest.raises(local_cluster.LocalError, match="m1 is not running"):
        local_cluster.pause(tmp_path, "m1", True)


def test_default_context_is_not_taken_from_another_cluster_that_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first cluster becomes the user's default; a second one leaves that alone."""
    monkeypatch.setattr(local_cluster, "host_pid", lambda home: 1 if home.parent.name == "one" else 0)
    local_cluster.create(tmp_path / "one", 1, 100)
    local_cluster.create(tmp_path / "two", 1, 200)
    assert local_cluster.make_default(tmp_path / "one")
    assert local_cluster.default_context().resolve() == (tmp_path / "one" / "context.toml").resolve()
    assert local_cluster.make_default(tmp_path / "one")
    assert not local_cluster.make_default(tmp_path / "two")
    assert local_cluster.default_context().resolve() == (tmp_path / "one" / "context.toml").resolve()


def test_default_context_is_taken_over_from_a_local_cluster_that_is_stopped_or_gone(tmp_path: Path) -> None:
    """After ``make demo`` the next cluster is the one that commands reach."""
    for name in ("one", "two", "three"):
        local_cluster.create(tmp_path / name, 1, 100)
    assert local_cluster.make_default(tmp_path / "one")
    assert local_cluster.make_default(tmp_path / "two")
    shutil.rmtree(tmp_path / "two")
    assert local_cluster.make_default(tmp_path / "three")
    assert local_cluster.default_context().resolve() == (tmp_path / "three" / "context.toml").resolve()


def test_default_context_of_a_real_cluster_stays(tmp_path: Path) -> None:
    """A file, or a link to something other than a local cluster, is the user's own."""
    local_cluster.create(tmp_path / "one", 1, 100)
    default, own = local_cluster.default_context(), tmp_path / "own" / "context.toml"
    default.parent.mkdir(parents=True)
    own.parent.mkdir()
    own.write_text("")
    default.symlink_to(own)
    assert not local_cluster.make_default(tmp_path / "one")
    default.unlink()
    default.write_text("")
    assert not local_cluster.make_default(tmp_path / "one")


def test_host_pid_ignores_a_reused_pid(tmp_path: Path) -> None:
    """The pid in the lock file counts only while that process is this host."""
    local_cluster.create(tmp_path, 1, 100)
    home = tmp_path / "m1"
    assert local_cluster.host_pid(home) == 0
    (home / "lock").write_text(f"{os.getpid()}\n")
    assert local_cluster.host_pid(home) == 0
    (home / "lock").write_text("nonsense\n")
    assert local_cluster.host_pid(home) == 0


def test_a_killed_supervisor_that_nobody_has_reaped_does_not_keep_a_machine_off(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    local_cluster.create(tmp_path / "c", 1, 100)
    launched: list[Path] = []
    monkeypatch.setattr(local_cluster, "launch", launched.append)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as supervisor:
        (tmp_path / "c/up.pid").write_text(f"{supervisor.pid}\n")
        local_cluster.boot(tmp_path / "c", "m1")
        assert not launched
        supervisor.kill()
        os.waitid(os.P_PID, supervisor.pid, os.WEXITED | os.WNOWAIT)
        local_cluster.boot(tmp_path / "c", "m1")
    assert launched == [tmp_path / "c/m1"]
