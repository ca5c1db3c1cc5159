"""Frequent backups check and prune their repository once a day, with the real restic."""

from __future__ import annotations

import logging
import os
import time
from types import SimpleNamespace

from fleet.backups._history import cost_of
from fleet.backups.catalog import AppBackup
from fleet.backups.jobs import Flaw
from fleet.backups.policy import Policy
from runners.backup import integrity, upkeep

from . import test_integrity
from .machine import MIB, machine, saved

__all__ = ["machine"]
pytestmark = test_integrity.pytestmark


def test_checks_and_deletions_wait_for_a_day_or_for_a_new_policy(machine, monkeypatch, caplog):
    def back_up(keep: int) -> tuple[int, int]:
        assert machine.back_up(policy=Policy(keep), is_frequent=True) == 0
        return len(saved()), caplog.text.count("checked all of the repository")

    caplog.set_level(logging.INFO, "argosy.backup")
    (machine.lib / "a/rows").write_text("rows")
    assert [back_up(2) for _ in range(3)] == [(1, 1), (2, 1), (3, 1)]
    assert [back_up(1) for _ in range(2)] == [(1, 1), (2, 1)]
    for module in (integrity, upkeep):
        monkeypatch.setattr(module, "time", SimpleNamespace(time=lambda: time.time() + 86400))
    assert back_up(1) == (1, 2)


def test_a_backup_records_its_pause_and_its_dumps(machine):
    machine.start_writer()
    machine.output = lambda: iter([b"dump"])
    assert machine.back_up(with_files=True) == 0
    cost = cost_of(AppBackup("id", 0, 1, saved(), is_complete=True, omits_data=False), 9, 0)
    assert cost.pause_s > 0 and cost.dump_s > 0


def test_expired_backups_give_way_when_the_repository_is_full(machine, monkeypatch):
    machine.use(str(machine.lib / "b/repository"), monkeypatch)
    for _ in range(5):  # The disk has room for the volume, its copy, and three backups.
        (machine.lib / "a/rows").write_bytes(rows := os.urandom(7 * MIB // 2))
        assert machine.back_up(policy=Policy(1, check_days=0), is_frequent=True) == 0
    assert (machine.restored(saved()[-1]) / "rows").read_bytes() == rows


def test_the_next_backup_repeats_the_failed_check_of_a_small_repository(machine, monkeypatch):
    (machine.lib / "a/rows").write_text("rows")
    with monkeypatch.context() as outage:
        outage.setattr(integrity, "_read", lambda *_: integrity._Findings([], False, "connection reset by peer"))
        assert machine.back_up(policy=Policy(), is_frequent=True) == Flaw.NOT_CHECKED.status
    assert machine.back_up(policy=Policy(), is_frequent=True) == 0
