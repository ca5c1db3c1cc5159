"""Tells what one look at a new container shows, and whether that is a migration. Pure.

A migration is the only reason for which a release waits without a limit, so heartbeats and logs must never count as
one. What merely looks like a migration, and a sign of life, need less care, because deadlines limit them.

See docs/decisions/releases.md#the-guesses.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection
from enum import Enum, auto
from typing import NamedTuple

from ..records.units import Insight
from ..workloads import Activity, Exchange

#: The seconds between two looks at a new container.
LOOK_S = 2.0
#: The longest pause between two steps of a migration, and between two reports on a running statement.
PAUSE_S = 15.0
#: The seconds from which a statement is long. One that follows another is recognized within a pause.
_LONG_STATEMENT_S = PAUSE_S - 3 * LOOK_S
#: The share of a core that counts as computing. An idle runtime takes a few percent.
_CPU_SHARE = 0.1
#: The messages per second in both directions of one connection, or the writes to one file, that no heartbeat exceeds.
_HEARTBEATS_PER_S = 5.0
#: The files whose writes are output.
_LOG = re.compile(r"\.log$|/logs?/")
#: The number of written files from which their names are forgotten.
_FILES_MAX = 4096


class Stage(Enum):
    """How far a run has come. The further it is, the more of its activity may be for visitors or jobs."""

    #: The port at which it is expected is still closed.
    CLOSED = auto()
    #: It is not ready, and its port is open or it has none.
    UNREADY = auto()
    #: It counts as ready, but nothing shows that its start is over.
    READY = auto()
    #: Its start is over, or it repeats one that is.
    STARTED = auto()


class Verdict(Enum):
    """What a look means."""

    NO_WORK = auto()
    #: A ready run changes data, and its release has left the schema alone. That is rarely a backfill.
    JOBS = auto()
    #: A backfill looks like this, but so do a worker's jobs after a migration.
    LOOK_ALIKE = auto()
    MIGRATION = auto()


class Look(NamedTuple):
    """What a run has done since the previous look."""

    computes: bool = False
    #: It has printed something, written to a log, or kept a connection open.
    stirs: bool = False
    writes_steadily: bool = False
    #: It has awaited answers at both looks, or has exchanged more messages than a heartbeat does.
    queries_steadily: bool = False
    #: The age in seconds of the oldest connection on which it does that.
    session_s: float = 0.0
    #: It keeps exchanging messages with a database on one connection, at any pace.
    keeps_querying: bool = False
    #: It has lately connected to what may be a database, or sent something there.
    talks: bool = False
    #: The seconds for which it has awaited the answer to one statement.
    statement_s: float = 0.0
    #: The ports by which its databases know it.
    client_ports: frozenset[int] = frozenset()

    @property
    def is_busy(self) -> bool:
        """Whether it computes, or is occupied with its database or its volume."""
        return self.computes or self.writes_steadily or self.queries_steadily


def judge(look: Look, stage: Stage, insight: Insight) -> Verdict:
    """Decide whether a run migrates, from a look at it and from what its application's databases say."""
    changes = insight.changes
    if look.statement_s >= _LONG_STATEMENT_S:
        return Verdict.MIGRATION
    if stage is Stage.STARTED:
        return Verdict.NO_WORK
    if stage is Stage.CLOSED and (look.queries_steadily or look.writes_steadily):
        # A migration that fails and is retried has a new connection for each attempt, and changes nothing.
        changes_nothing = changes is not None and not (changes.schema or changes.rows or look.writes_steadily)
        return Verdict.LOOK_ALIKE if changes_nothing and look.session_s < PAUSE_S else Verdict.MIGRATION
    if changes is not None and changes.schema and look.talks:
        return Verdict.MIGRATION
    has_uncommitted_rows = changes is not None and not look.client_ports.isdisjoint(changes.writing_ports)
    if look.statement_s or has_uncommitted_rows:
        return Verdict.LOOK_ALIKE
    if not (look.writes_steadily or _may_change_rows(look, stage, insight)):
        return Verdict.NO_WORK
    is_schema_unchanged = changes is not None and not insight.has_new_schema
    return Verdict.JOBS if stage is Stage.READY and is_schema_unchanged else Verdict.LOOK_ALIKE


def _may_change_rows(look: Look, stage: Stage, insight: Insight) -> bool:
    """The database does not say whose rows change. Only it can tell a refused login from a client for each step."""
    changes = insight.changes
    if changes is None:
        return look.queries_steadily or (look.keeps_querying and stage is not Stage.READY)
    may_start_clients = insight.has_new_schema and not changes.has_no_logins
    if stage is Stage.READY or may_start_clients:
        return changes.rows and look.talks
    return changes.rows and (look.queries_steadily or look.keeps_querying)


class _Connection(NamedTuple):
    """What is remembered of a connection from one look to the next."""

    exchange: Exchange
    first_seen_at: float
    #: When the program was last seen to have sent something, and its peer.
    sent_at: float
    received_at: float = -math.inf
    #: Its peer owes an answer, and has done so since this time. None if it does not.
    awaited_since: float | None = None
    #: Only the database's reports, or its own word, show that it owes the answer.
    is_inferred: bool = False
    #: The looks at which a database had sent more, since the program has last sent anything.
    reports: int = 0
    #: The program has gone on sending without an answer, as it does to a log server.
    is_one_way: bool = False
    is_lively: bool = False
    #: Its peer is a database, whose previous answer was at most a pause ago.
    is_paced: bool = False


class Work:
    """Follows one container. A connection must last for two looks, so that a retry loop's attempts only talk."""

    def __init__(self, now: float) -> None:
        self._looked_at = now
        self._talked_at = -math.inf
        self._cpu_s: dict[int, float] = {}
        self._connections: dict[str, _Connection] = {}
        self._closed: frozenset[str] = frozenset()
        self._files: set[str] = set()
        self._was_writing = False

    def note(self, activity: Activity, has_output: bool, now: float, busy_ports: Collection[int] | None = None) -> Look:
        """Take a look. ``busy_ports`` are the ports of the clients whose statements run, if the database has told."""
        elapsed_s = now - self._looked_at
        self._looked_at = now
        before = self._connections
        self._connections = {
            name: _followed(before.get(name), activity, name, elapsed_s, now, busy_ports)
            for name in activity.connections
        }
        if activity.closed - self._closed or any(one.sent_at == now for one in self._connections.values()):
            self._talked_at = now
        self._closed = activity.closed
        lasting = [(before[name], one) for name, one in self._connections.items() if name in before]
        working = [later for earlier, later in lasting if _is_working(earlier, later)]
        statements = (now - one.awaited_since for _, one in lasting if one.awaited_since is not None)
        return Look(
            computes=self._note_processes(activity, elapsed_s),
            stirs=has_output or bool(lasting) or any(map(_LOG.search, activity.writes)),
            writes_steadily=self._note_writes(activity, elapsed_s),
            queries_steadily=bool(working),
            session_s=max((now - one.first_seen_at for one in working), default=0.0),
            keeps_querying=any(one.is_paced and one.sent_at == now for _, one in lasting),
            talks=now - self._talked_at < PAUSE_S,
            statement_s=max(statements, default=0.0),
            client_ports=frozenset(activity.client_ports.values()),
        )

    def _note_processes(self, activity: Activity, elapsed_s: float) -> bool:
        lasting = activity.cpu_s.keys() & self._cpu_s.keys()
        used_s = sum(activity.cpu_s[pid] - self._cpu_s[pid] for pid in lasting)
        self._cpu_s = dict(activity.cpu_s)
        return used_s > _CPU_SHARE * elapsed_s

    def _note_writes(self, activity: Activity, elapsed_s: float) -> bool:
        """A heartbeat writes the same file again, and slowly. A migration is faster, or goes on to further files."""
        counts = {path: count for path, count in activity.writes.items() if not _LOG.search(path)}
        is_writing = any(path not in self._files or counts[path] > _HEARTBEATS_PER_S * elapsed_s for path in counts)
        if len(self._files) >= _FILES_MAX:
            self._files.clear()
        self._files.update(counts)
        was_writing = self._was_writing
        self._was_writing = is_writing
        return was_writing and is_writing


def _followed(
    known: _Connection | None,
    activity: Activity,
    name: str,
    elapsed_s: float,
    now: float,
    busy_ports: Collection[int] | None,
) -> _Connection:
    """Return what is known about a connection after another look. A peer that has never spoken owes no answer."""
    exchange = activity.exchanges.get(name, Exchange())
    is_awaiting = name in activity.awaiting and exchange.received > 0
    if known is None:
        return _Connection(exchange, now, now, awaited_since=now if is_awaiting else None)
    is_database = name in activity.databases
    sent = exchange.sent - known.exchange.sent
    received = exchange.received - known.exchange.received
    sends_on = known.is_one_way or (known.awaited_since is not None and sent > 0)
    seen = _Connection(
        exchange,
        first_seen_at=known.first_seen_at,
        sent_at=now if sent else known.sent_at,
        received_at=now if received else known.received_at,
        reports=known.reports + bool(received) if is_database and not sent else 0,
        is_one_way=sends_on and not received and not is_database,  # A bulk import is answered at its end.
        is_lively=received > 0 and sent + received > _HEARTBEATS_PER_S * elapsed_s,
        is_paced=is_database and now - known.received_at <= PAUSE_S,
    )
    if not sent and _is_running(seen, activity.client_ports.get(name), now, busy_ports):
        return seen._replace(awaited_since=seen.sent_at, is_inferred=True)
    if known.awaited_since is not None and not (known.is_inferred or sent or received):
        is_awaiting = True  # Only an answer ends the wait, although a keepalive probe can hide who spoke last.
    if not is_awaiting or seen.is_one_way:
        return seen
    is_same_statement = known.awaited_since is not None and not (sent and received)
    return seen._replace(awaited_since=known.awaited_since if is_same_statement else now)


def _is_running(connection: _Connection, port: int | None, now: float, busy_ports: Collection[int] | None) -> bool:
    """Return whether a statement runs although the database has spoken last, as it does to report its progress.

    The first data may be the answer. Notifications look like reports, unless the database says that nothing runs.
    """
    keeps_reporting = connection.reports > 1 and now - connection.received_at < PAUSE_S
    if busy_ports is None:
        return keeps_reporting
    return port in busy_ports or (keeps_reporting and bool(busy_ports))


def _is_working(earlier: _Connection, later: _Connection) -> bool:
    has_waited = earlier.awaited_since is not None and later.awaited_since is not None
    return has_waited or (earlier.is_lively and later.is_lively)
