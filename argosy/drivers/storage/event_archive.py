"""A voter's archive of events: an SQLite database that one thread reads and writes.

Rows travel in and out as one JSON text.  A thread that handled them one by one would have to win the interpreter's lock
back from a busy event loop for each.  Commits are not synced, so they do not delay the Raft log; what a power cut takes
is derived again.
"""

from __future__ import annotations

import logging
import os
import sqlite3
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec
from msgspec.structs import astuple, replace

from argosy_core.rules.events.port import ArchiveError, EventArchive, Found, Head, Stretch
from argosy_core.rules.events.rows import COMMAND, KEPT_S, EventRow, Level, Loss, Selection, Why, template_of

from ..machine.threads import report
from .disk import RESERVE_BYTES

# ruff: noqa: S608 - statements are made of constants and integers; all other values are parameters

logger = logging.getLogger("argosy.events")

#: Bytes of the database.
BYTES_MAX = 128 * 1024 * 1024
#: Events that are copied to another voter at a time.
COPIED_MAX = 1_000
#: Losses that are recorded by unit; and the seconds within which two of a kind are one.
LOSSES_MAX = 1_000
ADJACENT_S = 120.0

_FIELDS = EventRow.__struct_fields__
_COLUMNS = ", ".join(f'"{name}"' for name in _FIELDS)
_LOSS = "why, first, last, since, until, unit"
_SCHEMA = f"""
PRAGMA locking_mode = EXCLUSIVE;
PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
PRAGMA journal_size_limit = 4194304;
PRAGMA temp_store = MEMORY;
CREATE TABLE IF NOT EXISTS events ({_COLUMNS}, template, PRIMARY KEY (revision, number)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS by_time ON events (time);
CREATE INDEX IF NOT EXISTS by_template ON events (template);
CREATE TABLE IF NOT EXISTS losses ({_LOSS});
CREATE TABLE IF NOT EXISTS head (owner, revision, time);
"""
_INSERT = "INSERT OR IGNORE INTO events SELECT {} FROM json_each(?)".format(
    ", ".join(f"json_extract(value, '$[{number}]')" for number in range(len(_FIELDS) + 1))
)
_OBJECT = "json_object({})".format(", ".join(f"'{name}', \"{name}\"" for name in _FIELDS))
_ROWS = msgspec.json.Decoder(list[EventRow])


class SqliteArchive(EventArchive):
    """The file is opened on first use.  One that is damaged, or that another ``owner`` has written, is replaced."""

    def __init__(self, path: Path, owner: str, bytes_max: int = BYTES_MAX) -> None:
        self._path = path
        self._owner = owner
        self._bytes_max = bytes_max
        self._connection: sqlite3.Connection | None = None
        self._thread = ThreadPoolExecutor(1, "events")

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        self._thread.submit(report, work, done)

    def close(self) -> None:
        """Finish what is queued, and release the file."""
        self._thread.shutdown()
        self._disconnect()

    # -- the file ---------------------------------------------------------------------------

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        try:
            self._connection = self._connection or self._connect()
            with self._connection:
                yield self._connection
        except (sqlite3.Error, OSError, msgspec.DecodeError, UnicodeError) as error:
            self._disconnect()
            if not isinstance(error, sqlite3.OperationalError | OSError):
                logger.error("%s is damaged (%s); its events are copied from the other voters", self._path, error)
                self._remove()
            raise ArchiveError(f"{self._path}: {getattr(error, 'strerror', None) or error}") from None

    def _connect(self) -> sqlite3.Connection:
        self._path.parent.mkdir(exist_ok=True, mode=0o700)
        self._connection = database = sqlite3.connect(self._path, timeout=1.0, check_same_thread=False)
        database.executescript(_SCHEMA)
        if database.execute("SELECT 1 FROM head WHERE owner != ?", (self._owner,)).fetchone():
            database.executescript("BEGIN; DELETE FROM events; DELETE FROM losses; DELETE FROM head; COMMIT")
        return database

    def _disconnect(self) -> None:
        connection = self._connection
        self._connection = None
        if connection is not None:
            with suppress(sqlite3.Error):
                connection.close()

    def _remove(self) -> None:
        for path in (self._path.with_name(f"{self._path.name}-wal"), self._path):
            with suppress(OSError):
                path.unlink()

    # -- writing ----------------------------------------------------------------------------

    def add(self, stretch: Stretch) -> None:
        with self._transaction() as database:
            usage = os.statvfs(self._path.parent)
            if usage.f_blocks and usage.f_bavail * usage.f_frsize < RESERVE_BYTES:
                raise ArchiveError(f"{self._path}: the last {RESERVE_BYTES >> 20} MiB of the disk are left for the log")
            rows = [(*astuple(row), template_of(row.unit)) for row in stretch.rows]
            database.execute(_INSERT, (msgspec.json.encode(rows).decode(),))
            head = _head(database)
            _close_gaps(database, stretch)
            for loss in (stretch.gap_after(head), *stretch.losses):
                if loss is not None:
                    _add_loss(database, loss)
            if stretch.last > head.revision:
                database.execute("DELETE FROM head")
                database.execute("INSERT INTO head VALUES (?, ?, ?)", (self._owner, stretch.last, stretch.until))
        while True:
            with self._transaction() as database:
                if _used_bytes(database) <= self._bytes_max or not _make_room(database):
                    return

    # -- reading ----------------------------------------------------------------------------

    def head(self) -> Head:
        with self._transaction() as database:
            return _head(database)

    def gaps(self) -> list[Loss]:
        with self._transaction() as database:
            return _losses(database, "why = ? ORDER BY last DESC", Why.GAP)

    def find(self, selection: Selection) -> Found:
        with self._transaction() as database:
            where, values = _conditions(selection)
            if selection.after is None:
                rows = _rows(
                    database, f"{where} ORDER BY revision DESC, number DESC LIMIT {selection.limit + 1}", values
                )
                rows, more = selection.page(rows)
            else:
                last = _revision_at(database, where, values, "ASC", selection.limit)
                rows = _rows(database, where if last is None else f"{where} AND revision <= {last}", values)
                more = last is not None
            return Found(rows, more, list(filter(selection.lacks, _losses(database, "1"))), _head(database))

    def copy(self, first: int, last: int) -> Stretch | None:
        with self._transaction() as database:
            head = _head(database)
            part = Stretch(first, min(last, head.revision), 0.0, head.time)
            for gap in _losses(database, "why = ? AND last >= ? ORDER BY last DESC", Why.GAP, first):
                if gap.first <= part.last <= gap.last:
                    part.last = gap.first - 1
                    part.until = gap.since
                elif gap.last < part.last:
                    part.first, part.since = gap.last + 1, gap.until
                    break
            if part.last < part.first:
                return None
            cut = _revision_at(database, "revision BETWEEN ? AND ?", [part.first, part.last], "DESC", COPIED_MAX)
            part.first = cut or part.first
            part.rows = _rows(database, "revision BETWEEN ? AND ?", [part.first, part.last])
            part.since = part.rows[0].time if cut else part.since
            part.losses = _losses(database, "why != ? AND first <= ? AND last >= ?", Why.GAP, part.last, part.first)
            return part


def _head(database: sqlite3.Connection) -> Head:
    return Head(*database.execute("SELECT revision, time FROM head").fetchone() or ())


def _conditions(selection: Selection) -> tuple[str, list[object]]:
    """:meth:`Selection.has` in SQL, and its parameters."""
    template = template_of(selection.unit)
    first = "(SELECT min(revision) FROM events INDEXED BY by_time WHERE time >= ?)"
    conditions: list[tuple[object, str, tuple[object, ...]]] = [
        (selection.after, "revision > ?", (selection.after,)),
        (selection.before, "(revision, number) < (?, ?)", selection.before or ()),
        (selection.since, "+time >= ?", (selection.since,)),  # with the plus, rows are read in their own order
        (selection.since and not selection.after, f"revision >= {first}", (selection.since,)),
        (selection.until, "+time <= ?", (selection.until,)),
        (selection.app, "app = ?", (selection.app,)),
        (selection.unit, "template = ?", (template,)),
        (selection.unit != template, "unit = ?", (selection.unit,)),
        (selection.machine, "machine = ?", (selection.machine,)),
        (selection.kinds, f"kind IN ({', '.join('?' * len(selection.kinds))})", selection.kinds),
        (selection.trouble, "level = ?", (Level.TROUBLE,)),
        (not selection.commands, "kind != ?", (COMMAND,)),
    ]
    used = [(text, values) for applies, text, values in conditions if applies]
    return " AND ".join(text for text, _ in used) or "1", [value for _, values in used for value in values]


def _rows(database: sqlite3.Connection, where: str, values: list[object]) -> list[EventRow]:
    query = f"SELECT CAST(json_group_array({_OBJECT}) AS BLOB) FROM (SELECT * FROM events WHERE {where})"
    return sorted(_ROWS.decode(database.execute(query, values).fetchone()[0]), key=lambda row: row.key)


def _revision_at(database: sqlite3.Connection, where: str, values: list[object], order: str, count: int) -> int | None:
    """The revision of the last of ``count`` events; None if there are fewer."""
    query = f"SELECT revision FROM events WHERE {where} ORDER BY revision {order} LIMIT 1 OFFSET {count - 1}"
    found = database.execute(query, values).fetchone()
    return int(found[0]) if found else None


# -- losses ---------------------------------------------------------------------------------------


def _losses(database: sqlite3.Connection, where: str, *values: object) -> list[Loss]:
    rows = database.execute(f"SELECT {_LOSS} FROM losses WHERE {where}", values)
    return [msgspec.convert(dict(zip(Loss.__struct_fields__, row, strict=True)), Loss) for row in rows]


def _add_loss(database: sqlite3.Connection, loss: Loss) -> None:
    """Store a loss; unless it is a gap, as one with those of its kind that it touches."""
    if loss.why is not Why.GAP:
        if loss.unit and database.execute("SELECT count(*) FROM losses").fetchone()[0] >= LOSSES_MAX:
            loss = replace(loss, unit="", why=Why.RATE if loss.why is Why.RATE else Why.SPACE)
        where = "why = ? AND unit = ? AND since <= ? AND until >= ?"
        values = (loss.why, loss.unit, loss.until + ADJACENT_S, loss.since - ADJACENT_S)
        for other in _losses(database, where, *values):
            first = min(loss.first, other.first)
            since = min(loss.since, other.since)
            loss = Loss(loss.why, first, max(loss.last, other.last), since, max(loss.until, other.until), loss.unit)
        database.execute(f"DELETE FROM losses WHERE {where}", values)
    database.execute("INSERT INTO losses VALUES (?, ?, ?, ?, ?, ?)", astuple(loss))


def _close_gaps(database: sqlite3.Connection, stretch: Stretch) -> None:
    """Leave of each gap what a stretch does not cover."""
    where = "why = ? AND first <= ? AND last >= ?"
    values = (Why.GAP, stretch.last, stretch.first)
    gaps = _losses(database, where, *values)
    database.execute(f"DELETE FROM losses WHERE {where}", values)
    for gap in gaps:
        if gap.first < stretch.first:
            _add_loss(database, replace(gap, last=stretch.first - 1, until=stretch.since or gap.until))
        if gap.last > stretch.last:
            _add_loss(database, replace(gap, first=stretch.last + 1, since=max(gap.since, stretch.until)))


# -- making room ----------------------------------------------------------------------------------


def _used_bytes(database: sqlite3.Connection) -> int:
    pages, free, size = (
        int(database.execute(f"PRAGMA {name}").fetchone()[0]) for name in ("page_count", "freelist_count", "page_size")
    )
    return (pages - free) * size


def _make_room(database: sqlite3.Connection) -> bool:
    """Delete the hundredth of the events that is missed least; returns whether there were any.

    Those are, in this order: the expired ones; those of a unit that has a tenth of all; routine ones; the oldest.
    """
    total, routine = database.execute("SELECT count(*), sum(level = ?) FROM events", (Level.ROUTINE,)).fetchone()
    if not total:
        return False
    step = total // 100 + 1
    expired = database.execute("SELECT count(*) FROM events WHERE time < ?", (_head(database).time - KEPT_S,))
    where = "1"
    values = list[object]()
    why = Why.SPACE
    unit = ""
    if expired.fetchone()[0] < step:
        busiest = "SELECT unit FROM events WHERE unit != '' GROUP BY unit HAVING count(*) > ? ORDER BY count(*) DESC"
        if found := database.execute(busiest, (total // 10 + step,)).fetchone():
            where = "unit = ?"
            values = [found[0]]
            unit = found[0]
        elif routine > total // 5 + step:
            where = "level = ?"
            values = [Level.ROUTINE]
            why = Why.ROUTINE
    last = _revision_at(database, where, values, "ASC", step)
    where = f"{where} AND revision <= {last}"
    (until,) = database.execute(f"SELECT max(time) FROM events WHERE {where}", values).fetchone()
    database.execute(f"DELETE FROM events WHERE {where}", values)
    if why is Why.SPACE and not unit:
        database.execute("DELETE FROM losses WHERE last <= ?", (last,))
    _add_loss(database, Loss(why, 0, last or 0, 0.0, until, unit))
    return True
