"""A state directory that disappears from an agent; the machine's memory of its volumes is the real one."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path

import pytest

from argosy.drivers.volumes.presence import SeenVolumes

from ..files.site import ON_AGENT, open_site, until
from ..fleet import Fleet

VOLUME = "/var/lib/rows"
UNIT = f"[Service]\nExecStart=/bin/serve\nStateDirectory=rows\n{ON_AGENT}"


@pytest.mark.parametrize("remedy", ["forget", "put back"])
def test_its_unit_waits_and_the_loss_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, remedy: str) -> None:
    class Presence:
        def __init__(self, machine) -> None:
            (base := tmp_path / machine.name).mkdir(exist_ok=True)
            self._machine, self._seen = machine, SeenVolumes(None, None, base, str(base))

        def look(self, recorded, before_start, done) -> None:
            self._machine.later(0.01, lambda: done(self._seen.gone(recorded, set(before_start)), None))

    def with_presence(fleet, machine):
        ports, *others = usual(fleet, machine)
        return dataclasses.replace(ports, presence=Presence(machine)), *others

    usual, data = Fleet._ports, tmp_path / "a1/rows"
    monkeypatch.setattr(Fleet, "_ports", with_presence)
    with open_site() as shell:

        def states() -> list[str]:
            return [row["state"] for row in shell.ask("volume.list", {})]

        shell.ask("unit.submit", {"files": [{"name": "db.service", "content": UNIT}]})
        shell.ok("unit", "start", "db")
        data.mkdir()
        shell.ok("unit", "stop", "db")
        shell.world.run(1)
        data.rmdir()
        until(shell, lambda: states() == ["missing"])
        fixes = [one["fix"] for one in json.loads(shell.run("doctor", "--json").stdout)["problems"]]
        assert f"argosy volume restore {VOLUME}" in fixes
        shell.ok("unit", "start", "db", "--no-block")
        shell.world.run(200)
        assert not shell.fleet.books.running.get("db.service")
        assert "has disappeared" in shell.ok("unit", "why", "db")

        if remedy == "forget":
            shell.ok("volume", "forget", VOLUME)
        else:
            (data / "table").mkdir(parents=True)
        until(shell, lambda: shell.fleet.books.running.get("db.service") and states() == ["ready"])
