"""A machine becomes a member of the storage only if it has memory to spare."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.drivers.ceph.servers import machine, memory


def test_a_machine_whose_memory_is_in_use_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    for check in ("_program_problem", "_bind_problem"):
        monkeypatch.setattr(machine, check, lambda *_: "")
    monkeypatch.setattr(memory, "available", [768 << 20, 500 << 20].pop)
    (problem,) = machine.Servers(tmp_path).examine("").problems
    assert "only 500M of its memory is available, and Ceph needs 768M" in problem
    assert machine.Servers(tmp_path).examine("").problems == ()
