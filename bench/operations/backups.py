"""Backups of databases under load, beside restic on their live files (``--max-pause 0``)."""

from __future__ import annotations

import re
import statistics
from contextlib import AbstractContextManager

from tests.real import engine
from tests.real.backups.databases import MARIADB, POSTGRES, SQLITE, VOLUME, Bank, Database, running_bank

from ..lab import Lab, MissingError
from ..table import Row

_LIVE = ("--max-pause", "0")
#: pgbench's scale for 500 MB of tables and indexes, and the longest pause that meets the goal, in seconds.
_SCALE, _GOAL_S = 32, 2.0
#: Each of pgbench's clients begins a transaction when its last one is committed.
_GAP = """select extract(epoch from max(gap)) from
    (select mtime, mtime - lag(mtime) over (order by mtime) as gap from pgbench_history) as gaps where mtime > '{}'"""


def postgres(lab: Lab) -> list[Row]:
    """Backups of PostgreSQL under writes and checkpoints that restore consistently."""
    return _consistency(lab, POSTGRES)


def mariadb(lab: Lab) -> list[Row]:
    """Backups of MariaDB under writes and checkpoints that restore consistently."""
    return _consistency(lab, MARIADB)


def sqlite(lab: Lab) -> list[Row]:
    """Backups of SQLite under writes and checkpoints that restore consistently."""
    return _consistency(lab, SQLITE)


def pause(lab: Lab) -> list[Row]:
    """The longest time without a commit during backups of 500 MB of PostgreSQL."""
    ours, live = list[float](), list[float]()
    with _bank(lab, POSTGRES, _SCALE) as bank:
        bank.start_load()
        for _ in range(lab.effort.few):
            for gaps, options in ((ours, ()), (live, _LIVE)):
                began = bank.query("select localtimestamp")
                bank.back_up(*options)
                gaps.append(float(bank.query(_GAP.format(began))))
        size = int(bank.shell("du -sk $PGDATA 2>/dev/null")[1].split()[0]) * 1024
        safe = sum(row["safe"] for row in bank.hosts.json("volume", "backups", VOLUME))
        paused = re.findall(r"pause of (\S+) s", bank.hosts.ok("unit", "logs", "-n", "1000", f"backup-{VOLUME}"))
    return [
        Row(
            f"longest pause of commits during a backup of {size / 1e6:.0f} MB",
            f"{max(ours):.2f} s",
            f"restic on live files: {max(live):.2f} s",
            goal=f"{_GOAL_S:g} s",
            met=max(ours) <= _GOAL_S and safe == len(ours),
            note=f"{safe} of {len(ours)} safe; median {statistics.median(ours):.2f} s; paused {', '.join(paused)} s",
            data={"argosy_s": ours, "live_s": live, "bytes": size},
        )
    ]


def _consistency(lab: Lab, database: Database) -> list[Row]:
    count, peers = lab.effort.backups, lab.effort.few
    with _bank(lab, database, 2) as bank:
        bank.start_load()
        committed = [bank.back_up(*options) for options in [()] * count + [_LIVE] * peers]
        if len(set(committed)) < len(committed):
            raise RuntimeError(f"the load has stopped: {committed} transfers")
        rows = bank.hosts.json("volume", "backups", VOLUME)
        damage = [bank.restore(row["id"], least) for row, least in zip(rows, committed, strict=True)]
    good = sum(row["safe"] and not wrong for row, wrong in zip(rows[:count], damage, strict=False))
    return [
        Row(
            f"backups of {database.name} under load that restore consistently",
            f"{good} of {count}",
            f"restic on live files: {damage[count:].count('')} of {peers}",
            goal="all",
            met=good == count,
            note="; ".join(filter(None, [*damage[:count], *(row["unsafe"] for row in rows[:count])])),
            data={"argosy": damage[:count], "live": damage[count:], "transfers": committed},
        )
    ]


def _bank(lab: Lab, database: Database, scale: int) -> AbstractContextManager[Bank]:
    lab.need("restic")
    if engine.missing():
        raise MissingError(engine.missing())
    lab.say(f"backing {database.name} up")
    folder = lab.folder / f"backups-{database.name}-{scale}"
    folder.mkdir()
    return running_bank(folder, database, scale)
