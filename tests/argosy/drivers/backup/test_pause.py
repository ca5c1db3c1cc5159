"""Paused processes resume whatever becomes of the backup, and notice nothing."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from argosy.drivers.backup.pause import paused, paused_within
from argosy.drivers.machine.processes import descendants, has_ended, start_time, stat_fields
from argosy_core.rules.backups.jobs import NotCaptured
from tests.waiting import wait_until

from .writers import COUNTER, is_paused, needs_root, number, python

pytestmark = needs_root
BACKUP = """
import pathlib, signal, sys
from argosy.drivers.backup.pause import paused
with paused(pathlib.Path(sys.argv[1]), float(sys.argv[3])) as pause:
    pause.include(lambda: {int(sys.argv[2])})
    print(flush=True)
    signal.pause()
"""


@pytest.mark.parametrize("victim", ["backup", "tracer", "both"])
def test_a_process_resumes_when_its_backup_is_killed(tmp_path: Path, victim: str) -> None:
    with python(COUNTER, tmp_path / "n") as writer, python(BACKUP, tmp_path, writer.pid, 600) as backup:
        wait_until("all threads", lambda: all(is_paused(int(one)) for one in os.listdir(f"/proc/{writer.pid}/task")))
        before = number(tmp_path / "n")
        os.kill({"backup": backup.pid, "tracer": descendants(backup.pid)[0], "both": -backup.pid}[victim], 9)
        wait_until("more writes", lambda: number(tmp_path / "n") > before)
        wait_until("health checks count again", lambda: not paused_within(tmp_path, 0.01))


@pytest.mark.thorough("It waits for a real time limit.")
def test_the_limit_ends_the_pause_of_a_backup_that_is_stopped(tmp_path: Path) -> None:
    with python(COUNTER, tmp_path / "n") as writer, python(BACKUP, tmp_path, writer.pid, 5) as backup:
        os.killpg(backup.pid, signal.SIGSTOP)
        before = number(tmp_path / "n")
        wait_until("more writes", lambda: number(tmp_path / "n") > before)
        wait_until("the end of the record", lambda: not paused_within(tmp_path, 0.01))
        assert paused_within(tmp_path, 3600) == pytest.approx(5)


def test_a_paused_process_can_be_killed(tmp_path: Path) -> None:
    """The fence relies on that."""
    with python("import signal; print(flush=True); signal.pause()") as unit, paused(tmp_path, 600) as pause:
        start = start_time(unit.pid)
        assert pause.include(lambda: {unit.pid}) == {unit.pid}
        unit.kill()
        wait_until("its end", lambda: has_ended(unit.pid, start))


def test_signals_arrive_after_the_pause_and_the_parent_sees_no_stop(tmp_path: Path) -> None:
    with python(COUNTER, tmp_path / "n") as writer:
        with paused(tmp_path, 600) as pause:
            pause.include(lambda: {writer.pid})
            wait_until("the pause", lambda: is_paused(writer.pid))
            writer.terminate()
            assert os.waitpid(writer.pid, os.WNOHANG | os.WUNTRACED) == (0, 0)
        assert writer.wait() == -signal.SIGTERM


def test_a_stopped_process_stays_stopped(tmp_path: Path) -> None:
    with python(COUNTER, tmp_path / "n") as writer:
        writer.send_signal(signal.SIGSTOP)
        os.waitpid(writer.pid, os.WUNTRACED)
        before = number(tmp_path / "n")
        with paused(tmp_path, 600) as pause:
            pause.include(lambda: {writer.pid})
        wait_until("its own stop", lambda: stat_fields(writer.pid)[0] == b"T")
        assert number(tmp_path / "n") == before


def test_a_process_under_a_debugger_is_named(tmp_path: Path) -> None:
    with python(COUNTER, tmp_path / "n") as writer, paused(tmp_path, 600) as first, paused(tmp_path, 600) as second:
        first.include(lambda: {writer.pid})
        with pytest.raises(NotCaptured, match="could not be paused.*a debugger"):
            second.include(lambda: {writer.pid})
