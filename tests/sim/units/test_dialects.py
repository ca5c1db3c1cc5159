"""Units that 0.2.0 stored keep their meaning until they are submitted again, and nobody sees the marker."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from actors.raft_peer import Propose
from actors.stored_units import new_record
from argosy_core.rules.records import UNITS, Desired, key_of
from argosy_core.rules.unitfile.parser import content_hash
from argosy_core.store import commands

from ..shell import SERVICE, Shell, open_shell

#: 0.2.0 ignores the reset, so the unit waits for a machine that does not exist.
RESET = f"{SERVICE}[X-Fleet]\nMachineMetadata=disk=hdd\nMachineMetadata=\n[X-Argosy]\nUpdate=monitor 100ms\n"
CHANGE = "MachineMetadata: [('disk', 'hdd')] becomes []"


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    """A cluster with two started units as 0.2.0 stored them, and their files in ``tmp_path``."""
    with open_shell() as made:
        for unit, text in (("same.service", SERVICE), ("reset.service", RESET)):
            (tmp_path / unit).write_text(text)
            put(made, key_of(UNITS, unit), replace(new_record(text), desired=Desired.LAUNCHED).dump())
        yield made


def put(shell: Shell, key: bytes, value: bytes) -> None:
    shell.fleet.machines[0].host.raft.ask(Propose(commands.put(key, value)), block=False)
    shell.world.run(1)


def running(shell: Shell) -> dict[str, int]:
    """The fencing token of each active unit, which changes when it is started again."""
    return {row["unit"]: row["fence"] for row in shell.ask("unit.list", {}) if row["active"] == "active"}


def test_a_plan_shows_what_changes_and_an_apply_changes_only_that(shell: Shell, tmp_path: Path) -> None:
    before = running(shell)
    assert list(before) == ["same.service"]
    plan = shell.run("unit", "plan", tmp_path).stdout
    assert f"! {CHANGE}" in plan and "1 to change, 1 as they are" in plan and "Dialect" not in plan
    shell.ok("unit", "apply", tmp_path)
    assert "reset.service" in running(shell) and running(shell)["same.service"] == before["same.service"]
    assert "0 to change" in shell.ok("unit", "plan", tmp_path)
    assert shell.ask("unit.cat", {"unit": "reset"}) == RESET
    records = shell.ask("unit.records", {})
    assert [record["content"] for record in records] == [RESET, SERVICE]
    assert [record["states"][0]["hash"] for record in records] == [content_hash(RESET), content_hash(SERVICE)]


def test_a_submit_replaces_the_meaning_only_if_asked_to(shell: Shell, tmp_path: Path) -> None:
    result = shell.run("unit", "submit", tmp_path / "reset.service")
    assert result.exit_code == 0 and f"--replace changes {CHANGE}" in result.stderr
    assert "reset.service" not in running(shell)
    result = shell.run("unit", "submit", "--replace", tmp_path / "reset.service")
    assert result.exit_code == 0 and f"0.2.0, which changes {CHANGE}" in result.stderr
    shell.world.run(2)
    assert "reset.service" in running(shell)
