"""Whether rehearsals tell good updates from bad ones, and whether drills notice broken backups."""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from operator import methodcaller
from pathlib import Path
from typing import NamedTuple

from tests.real.apps.accounts import Accounts, running_accounts
from tests.real.network.site import missing

from ..lab import Lab, MissingError, median
from ..table import Row


class _Update(NamedTuple):
    what: str
    publish: Callable[[Accounts], None]
    cause: str = ""  # of a bad one: a pattern that its report must match


def _app(what: str, cause: str = "", **parts: str) -> _Update:
    return _Update(what, methodcaller("publish_app", **parts), cause)


def _database(what: str, cause: str = "", major: int = 15, **variables: str) -> _Update:
    return _Update(what, methodcaller("publish_database", major, **variables), cause)


_ALTER = "ALTER TABLE users"
_UPDATES = (
    _app("a constraint that real rows violate", "is duplicated", job=f"{_ALTER} ADD UNIQUE (email)"),
    _app("a job adds a column", job=f"{_ALTER} ADD name text"),
    _app("a migration at start fails", "contains null values", at_start=f"{_ALTER} ALTER phone SET NOT NULL"),
    _app("a migration at start", at_start=f"{_ALTER} ADD IF NOT EXISTS city text"),
    _database("PostgreSQL 16", "major version from 15 to 16", 16),
    _database("a rebuild of PostgreSQL 15"),
    _app("a migration at start drops a column in use", "health", at_start=f"{_ALTER} DROP IF EXISTS email"),
    _app("new code only"),
    _app("a job deletes most rows", "the test in web", job="DELETE FROM users WHERE id > 10"),
    _app("a job adds an index", job="CREATE INDEX ON users (email)"),
    _database("another data path", "data path", PGDATA="/var/lib/postgresql/15/docker"),
    _app("a job fills a column", job="UPDATE users SET name = split_part(email, '@', 1)"),
    _app("a type that real rows do not have", "invalid input", job=f"{_ALTER} ALTER phone TYPE int USING phone::int"),
    _app("a constraint that holds", job=f"{_ALTER} ALTER email SET NOT NULL"),
    _app("a missing program", "not found", server="gunicorn"),
    _app("a job adds a table", job="CREATE TABLE orders (owner int REFERENCES users)"),
    _database("PostgreSQL 16, labelled as 15", "incompatible", 16, PG_MAJOR="15"),
    _database("PostgreSQL 15 with a new variable", TZ="UTC"),
    _app("the server listens on another port", "health", server="httpd -f -p 8080 -h /app"),
    _app("a job widens a column", job=f"{_ALTER} ALTER id TYPE bigint"),
)
#: How many of them a quick run tries.
_QUICK = 6


def _accounts(lab: Lab) -> AbstractContextManager[Accounts]:
    lab.need("restic")
    if reason := missing():
        raise MissingError(reason)
    return running_accounts(Path(tempfile.mkdtemp(dir=lab.folder)))


def updates(lab: Lab) -> list[Row]:
    """Twenty updates of a web server and its PostgreSQL, ten of them bad."""
    chosen, live, stopped, wrong = (
        _UPDATES[: _QUICK if lab.effort.deployments == 1 else None],
        list[float](),
        list[float](),
        [],
    )
    with _accounts(lab) as accounts:
        for update in chosen:
            before = accounts.state()
            update.publish(accounts)
            run = accounts.rehearsal("update")
            said = " ".join([run["reason"], *run["report"]["log"]])
            lab.say(f"{update.what}: {run['outcome']} {said[-400:]}")
            if update.cause:
                is_right = run["outcome"] in ("failed", "held") and bool(re.search(update.cause, said))
                is_right = is_right and accounts.state() == before
            else:
                is_right = run["outcome"] == "live" and accounts.runs_newest()
            if is_right:
                (stopped if update.cause else live).append(run["ended"] - run["began"])
            else:
                wrong.append(f"{update.what}: {run['outcome']} ({run['reason']})")
    half = len(chosen) // 2
    return [
        Row(
            f"{len(chosen)} updates, {half} of them bad",
            f"{len(live)} good ones live, {len(stopped)} bad ones never in production",
            goal=f"{half} and {half}",
            met=not wrong,
            note="; ".join(wrong) or f"median: {median(live):.0f} s until live, {median(stopped):.0f} s until stopped",
            data={"live_s": live, "stopped_s": stopped},
        )
    ]


@contextmanager
def _damaged_pack(accounts: Accounts) -> Iterator[None]:
    pack = max(accounts.repository.glob("data/*/*"), key=lambda path: path.stat().st_size)
    whole = pack.read_bytes()
    damaged = bytearray(whole)
    damaged[len(whole) // 2] ^= 1
    pack.write_bytes(damaged)
    yield
    pack.write_bytes(whole)


@contextmanager
def _missing_volume(accounts: Accounts) -> Iterator[None]:
    part = json.loads(accounts.project.run(0, "backups", "--json"))[-1]["volumes"]["shop.uploads"]
    (snapshot,) = accounts.repository.glob(f"snapshots/{part}*")
    aside = snapshot.rename(accounts.repository.parent / "snapshot")
    yield
    aside.rename(snapshot)


@contextmanager
def _deleted_image(accounts: Accounts) -> Iterator[None]:
    served = accounts.registry.served
    accounts.registry.served = {path: one for path, one in served.items() if not path.startswith("/v2/app/")}
    yield
    accounts.registry.served = served


@contextmanager
def _empty_database(accounts: Accounts) -> Iterator[None]:
    accounts.sql("TRUNCATE users")
    accounts.project.run(0, "backup")
    yield


#: Each fault, and a pattern that the reason must match.
_FAULTS = {
    "a damaged pack": (_damaged_pack, "verification failed|damaged"),
    "a missing volume": (_missing_volume, "incomplete.*shop.uploads"),
    "a deleted image": (_deleted_image, "app:stable.*manifest unknown"),
    "an empty database": (_empty_database, "the test in web exited"),
}


def drills(lab: Lab) -> list[Row]:
    """Drills of an intact backup, and of four broken ones."""
    reasons, noticed = {}, 0
    with _accounts(lab) as accounts:
        intact = accounts.rehearsal("backup", "--verify=now")
        lab.say(f"an intact backup: {intact['outcome']} {intact['reason']}")
        for what, (fault, cause) in _FAULTS.items():
            with fault(accounts):
                run = accounts.rehearsal("backup", "--verify=now")
            reasons[what] = f"{run['outcome']}: {run['reason']}"
            noticed += run["outcome"] == "failed" and bool(re.search(cause, run["reason"]))
            lab.say(f"{what}: {reasons[what]}")
    return [
        Row(
            f"drills on {', '.join(_FAULTS)}",
            f"{noticed} fail and say why",
            goal=f"all {len(_FAULTS)}",
            met=noticed == len(_FAULTS) and intact["outcome"] == "verified",
            note=f"the intact backup: {intact['outcome']} after {intact['ended'] - intact['began']:.0f} s",
            data={"reasons": reasons},
        )
    ]
