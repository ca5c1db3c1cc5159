"""The backups that ``cluster recover`` names are those that a restore would choose."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.host.recovery import backups
from argosy_core.rules.backups.volume_backups import BEFORE_RESTORE, choose
from argosy_core.store.store import Store
from kernel.ports.backups import Snapshot


def test_the_data_that_a_restore_has_replaced_is_not_the_latest_backup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    snapshots = [Snapshot("nightly", "data", 1.0), Snapshot("replaced", "data", 2.0, series=BEFORE_RESTORE)]
    monkeypatch.setattr(backups, "chosen_repositories", lambda _: [("backup-data.service", "/backups")])
    monkeypatch.setattr(backups, "_list", lambda *_: snapshots)
    [latest] = backups.find_backups(tmp_path, Store(), []).latest
    assert latest.snapshot == choose(snapshots, "data", "latest").id == "nightly"
