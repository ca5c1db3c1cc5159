"""Backups of PostgreSQL in a container, under pgbench with frequent checkpoints."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from .. import engine
from .databases import POSTGRES, VOLUME, Bank, running_bank

pytestmark = [
    pytest.mark.timeout(500),
    pytest.mark.skipif(bool(engine.missing()), reason=engine.missing()),
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]


def problems(bank: Bank) -> list[str]:
    found = json.loads(bank.hosts.argosy("doctor", "--json").stdout)["problems"]
    return [f"{one['summary']}: {one['reason']}" for one in found if one["check"] == "backups"]


def test_backups_under_load_restore_consistently_or_are_called_unsafe(tmp_path: Path) -> None:
    with running_bank(tmp_path, POSTGRES, 2) as bank:
        hosts = bank.hosts
        bank.start_load()
        committed = [bank.back_up("--every", "yearly"), bank.back_up()]
        assert not problems(bank)
        done = hosts.argosy("volume", "backup", VOLUME, bank.repository, "--max-pause", "0.001")
        assert done.returncode == 0 and "unsafe, because the pause reached its limit" in done.stderr
        assert "lost with the volume's machine" in done.stderr
        [problem] = problems(bank)
        assert "the last backup of volume data is unsafe" in problem and "reached its limit" in problem
        assert hosts.ok("volume", "backups", VOLUME).count("unsafe: the pause") == 1
        *safe, unsafe = hosts.json("volume", "backups", VOLUME)
        assert (
            f"--snapshot {safe[1]['snapshot']} restores the last safe"
            in hosts.argosy("volume", "restore", VOLUME).stderr
        )
        assert [bank.restore(row["id"], least) for row, least in zip(safe, committed, strict=True)] == ["", ""]
        assert "is unsafe" in hosts.argosy("volume", "restore", VOLUME, "--snapshot", unsafe["id"]).stderr


def test_a_dump_comes_back_and_one_that_fails_is_reported(tmp_path: Path) -> None:
    with running_bank(tmp_path, POSTGRES, 1, "[X-Argosy]\nDumpCommand=sh -c 'pg_dump --clean $PGUSER'") as bank:
        hosts = bank.hosts
        bank.start_load()
        committed = bank.back_up("--every", "yearly")
        assert [(row["dump"], row["safe"]) for row in hosts.json("volume", "backups", VOLUME)] == [("db.service", True)]
        assert "'argosy volume dump data --snapshot" in hosts.argosy("volume", "restore", VOLUME).stderr
        hosts.ok("unit", "restart", "db")
        assert bank.await_start()
        bank.query("delete from pgbench_accounts")
        (bank.data / "dump.sql").write_text(hosts.ok("volume", "dump", VOLUME))
        assert bank.shell("psql -v ON_ERROR_STOP=1 -f $PGDATA/dump.sql")[0] == 0
        assert bank.damage(committed) == ""

        bank.shell("rm $(which pg_dump)")
        assert hosts.argosy("volume", "backup", VOLUME, bank.repository).returncode == 1
        assert "the dump command of db.service has failed: exit status 127" in hosts.ok("unit", "logs", "backup-data")
        last = hosts.json("volume", "backups", VOLUME)[-1]
        assert last["safe"] and not last["dump"]
