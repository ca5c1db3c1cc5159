"""A removed machine stops its containers and processes in an orderly way, and keeps their data."""

from __future__ import annotations

from pathlib import Path

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..engine import IMAGE, EngineHere, missing
from ..hosts import Hosts

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
PINNED = "[X-Fleet]\nMachineID=h2\n[X-Argosy]\nOnPartition=keep\n"


def script(folder: Path | str) -> str:
    return f"/bin/sh -c 'trap \"touch {folder}/saved; exit\" TERM; touch {folder}/up; while :; do sleep 0.2; done'"


@pytest.mark.parametrize("is_host_down", [False, True], ids=["while it runs", "while its host is down"])
def test_a_removed_agent_stops_its_units(tmp_path: Path, shared_engine: EngineHere, is_host_down: bool) -> None:
    engine, volume = ("--engine", shared_engine.url), f"kept-{is_host_down}".lower()
    files = {
        tmp_path / "db.container": f"[Container]\nImage={IMAGE}\nNetwork=host\nPull=never\nVolume={volume}:/data\n"
        f"Exec={script('/data')}\n{PINNED}",
        tmp_path / "plain.service": f"[Service]\nExecStart={script(tmp_path)}\n{PINNED}",
    }
    with Hosts.at_free_ports(tmp_path, 2) as hosts, shared_engine.client() as docker:
        hosts.may_exit.add("h2")
        hosts.found(1, 0, *engine)
        hosts.join(2, "agent", *engine)
        wait_until("the agent", lambda: "h2" in hosts.ready())
        for path, text in files.items():
            path.write_text(text)
        hosts.ok("unit", "start", *map(str, files))
        (mount,) = docker.containers()[0]["Mounts"]
        folders = [tmp_path, Path(mount["Source"])]
        wait_until("both are up", lambda: all((folder / "up").exists() for folder in folders))
        if is_host_down:
            hosts.kill(2)
        assert "apt remove argosy" in hosts.argosy("machine", "remove", "--force", "h2").stderr
        if is_host_down:
            hosts.start(2, *engine)
        assert hosts.running[2].wait(3 * PATIENCE_S) == 1
        assert not docker.containers()
        assert all((folder / "saved").exists() for folder in folders)
        assert "its units are stopped and keep their data" in (tmp_path / "h2.log").read_text()
