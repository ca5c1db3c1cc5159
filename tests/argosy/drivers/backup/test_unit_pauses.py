"""The pause for the snapshots before a release, with a real process."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from argosy.drivers.backup.unit_pauses import UnitPauses
from kernel.ports.protocols import VolumeError

from ....waiting import wait_until


@pytest.fixture
def status(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        monkeypatch.setattr("argosy.drivers.backup.processes.of_units", lambda _, units: {process.pid for _ in units})
        yield Path(f"/proc/{process.pid}/status")


def is_paused(status: Path) -> bool:
    return "tracing stop" in status.read_text()


def test_a_pause_lasts_until_its_end(tmp_path: Path, status: Path) -> None:
    pauses = UnitPauses(tmp_path)
    pauses.begin("one", ["db.service"], 600)
    wait_until("the pause", lambda: is_paused(status))
    pauses.end("one")
    assert not is_paused(status)


def test_a_pause_that_nobody_ends_is_over_at_its_limit_and_proves_nothing(tmp_path: Path, status: Path) -> None:
    pauses = UnitPauses(tmp_path)
    with suppress(VolumeError):  # on a slow machine, it is over before it has begun
        pauses.begin("one", ["db.service"], 0.3)
    pauses.begin("two", [], 600)  # it waits for the first
    assert not is_paused(status)
    with pytest.raises(VolumeError, match="too early"):
        pauses.end("one")
    pauses.end("two")
