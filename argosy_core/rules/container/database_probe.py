"""Asks PostgreSQL, MariaDB and MySQL whether their schema or their rows are changing. Pure.

A script runs the database's own client in its container, with the credentials in that container's variables, so no
password leaves it. The queries read only catalogs and counters, and give up instead of waiting for a lock. Each line of
their output has a name and a value.

The database is asked because sockets cannot tell a client for each step from a refused login, nor a worker's migration
from its polling.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Collection, Mapping
from typing import NamedTuple

from ..records.units import DataChanges
from ..unitfile.spec import UnitSpec
from ..volumes import databases

#: The seconds between two probes of a database.
PROBE_S = 2.0
#: The most clients whose running statements are reported.
_BUSY_MAX = 16
#: Rows keep changing if two of so many probes have found a change. One may be a heartbeat.
_PROBES_KEPT = 5

#: Prints the first of some variables that is set, or the file that its ``_FILE`` twin names.
_SETTING = """
setting() {
    for name; do
        eval "value=\\${$name:-} file=\\${${name}_FILE:-}"
        if [ -n "$value" ]; then printf %s "$value"; return; fi
        if [ -n "$file" ]; then cat "$file"; return; fi
    done
}
"""
#: Catalogs and counters do not show an open transaction, so its locks and its last statement stand for its changes.
#: One that has changed the schema is busy until its end, even while its client computes or calls another service.
#: Of a server with many databases, the eight newest are asked.
_POSTGRES = """
user=$(setting POSTGRES_USER POSTGRESQL_USERNAME)
export PGUSER="${user:-postgres}" PGPASSWORD="$(setting POSTGRES_PASSWORD POSTGRESQL_PASSWORD)"
export PGOPTIONS='-c lock_timeout=100 -c statement_timeout=2000' PGCONNECT_TIMEOUT=2 PGAPPNAME=argosy
ask() { PGDATABASE=$1 psql -XAtqw -F ' ' -c "$2" </dev/null; }
server=$(ask postgres "
    with clients as (select * from pg_stat_activity where backend_type = 'client backend'),
    writers as (select * from clients where backend_xid is not null and xact_start < now() - interval '5 s'),
    altered as (select client_port from pg_locks join writers using (pid)
        where mode = 'AccessExclusiveLock' and granted)
    select 'schema', count(*)::text from pg_database
    union all select 'schema.open', count(*)::text from altered
    union all select distinct 'busy', client_port::text from altered
    union all select 'rows.open', coalesce(max(query_start)::text, '') from writers
    union all select 'logins', sum((to_jsonb(one) ->> 'sessions')::bigint)::text from pg_stat_database one
    union all select 'writing', client_port::text from writers
    union all select 'busy', client_port::text from clients
        where state = 'active' and query_start < now() - interval '2 s'
    union all select 'locked', client_port::text from clients
        where wait_event_type = 'Lock' and query_start < now() - interval '2 s'
    union all select 'advisory', client_port::text from clients
        where wait_event = 'advisory' and query_start < now() - interval '2 s'
    union all (select 'database', datname::text from pg_database
        where datallowconn and not datistemplate order by oid desc limit 8)") || exit
printf '%s\\n' "$server"
printf '%s\\n' "$server" | sed -n 's/^database //p' | while IFS= read -r name; do
    ask "$name" "
        with own as (select oid, relname from pg_class where oid >= 16384 and relpersistence <> 't'),
        here as (select oid from pg_database where datname = current_database())
        select 'schema.' || oid, concat(
            (select sum(hashtext(concat(relname, attname, atttypid, atttypmod, attnotnull)))
                from own left join pg_attribute on attrelid = own.oid), '/',
            (select count(*) from own join pg_constraint on conrelid = own.oid)) from here
        union all select 'rows.' || oid, concat((select sum(pg_stat_get_tuples_inserted(own.oid)
            + pg_stat_get_tuples_updated(own.oid) + pg_stat_get_tuples_deleted(own.oid)) from own)) from here" || exit
done
"""
#: MySQL's handlers also count the rows of its internal tables, and newer versions of MariaDB lack InnoDB's counters.
_MYSQL = """
client=$(command -v mariadb || command -v mysql) || exit
user=root
MYSQL_PWD=$(setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
other=$(setting MARIADB_USER MYSQL_USER)
if [ -z "$MYSQL_PWD" ] && [ -n "$other" ]; then user=$other MYSQL_PWD=$(setting MARIADB_PASSWORD MYSQL_PASSWORD); fi
export MYSQL_PWD
"$client" --user="$user" --connect-timeout=2 --batch --skip-column-names --execute="
    set lock_wait_timeout = 0 /*M! , max_statement_time = 2 */ /*!50708 , max_execution_time = 2000 */;
    select 'schema', sum(crc32(concat_ws(' ', table_schema, table_name, column_name, column_type, column_key)))
        from information_schema.columns
        where table_schema not in ('information_schema', 'mysql', 'performance_schema', 'sys');
    select 'busy', substring_index(host, ':', -1) from information_schema.processlist
        where command in ('Query', 'Execute') and time >= 2 and id <> connection_id();
    select 'locked', substring_index(host, ':', -1) from information_schema.processlist
        where (state like 'Waiting for%lock' or state = 'User lock') and time >= 2;
    select 'advisory', substring_index(host, ':', -1) from information_schema.processlist
        where state = 'User lock' and time >= 2;
    show global status where variable_name in ('Connections', 'Aborted_connects') or variable_name regexp
        if(version() like '%MariaDB%', '^Handler_(write|update|delete)$', '^Innodb_rows_(inserted|updated|deleted)$')"
"""
_SCRIPTS = (
    (re.compile(r"postg(res|is)|pgvector|timescale"), _POSTGRES),
    (re.compile(r"mysql|mariadb|percona"), _MYSQL),
)


class Marks(NamedTuple):
    """What one probe has found. The values mean nothing, except that they change with the schema and the rows."""

    schema: Mapping[str, str]
    rows: Mapping[str, str]
    #: The ports of the clients whose statements have been running for some time. It is 0 for a Unix socket.
    busy_ports: tuple[int, ...] = ()
    #: The same for the clients whose statements are waiting for a lock.
    locked_ports: tuple[int, ...] = ()
    #: Those of them whose lock is an advisory one.
    advisory_ports: tuple[int, ...] = ()
    #: The ports of the clients that have changed data in a transaction which has been open for some time.
    writing_ports: tuple[int, ...] = ()
    #: The logins that it has accepted so far. PostgreSQL counts those only since version 14.
    logins: int | None = None
    #: The logins of one probe.
    own_logins: int = 1


def command_for(spec: UnitSpec) -> list[str]:
    """Return the command that probes a unit's database, or nothing if the unit is none that can be asked."""
    paths = databases.written(spec) if spec.application and spec.type != "oneshot" else {}
    if not paths or spec.container is None:
        return []
    names = " ".join((spec.container.image, *paths))
    return next((["sh", "-c", _SETTING + script] for pattern, script in _SCRIPTS if pattern.search(names)), [])


def read_marks(output: str) -> Marks | None:
    """Parse the output of a probe, and return None if it has no answer. The client's warnings are skipped."""
    lines = [(words[0], " ".join(words[1:])) for line in output.splitlines() if (words := line.split())]
    schema = {name: value for name, value in lines if name.startswith("schema")}
    rows = {name: value for name, value in lines if name.startswith(("rows", "Handler_", "Innodb_rows_"))}
    if not schema:
        return None
    return Marks(
        schema=schema,
        rows=rows,
        busy_ports=_ports(lines, "busy"),
        locked_ports=_ports(lines, "locked"),
        advisory_ports=_ports(lines, "advisory"),
        writing_ports=_ports(lines, "writing"),
        logins=_logins(lines),
        own_logins=1 + sum(name == "database" for name, _ in lines),
    )


def _logins(lines: list[tuple[str, str]]) -> int | None:
    """MariaDB and MySQL count all attempts, and those that have failed."""
    counters = {name: int(value) for name, value in lines if re.fullmatch(r"[0-9]{1,20}", value)}
    if "Connections" in counters:
        return counters["Connections"] - counters.get("Aborted_connects", 0)
    return counters.get("logins")


def _ports(lines: list[tuple[str, str]], kind: str) -> tuple[int, ...]:
    ports = {int(value) if re.fullmatch(r"[0-9]{1,5}", value) else 0 for name, value in lines if name == kind}
    return tuple(sorted(ports)[:_BUSY_MAX])


def awaits_lock(client_ports: Collection[int], changes: DataChanges) -> bool:
    """Return whether a program with these ports waits for a lock.

    The database knows none of them if a pooler is in between. Any client's wait may then be the program's, except one
    for an advisory lock: spare schedulers wait for those all the time.
    """
    if known := set(client_ports).intersection((*changes.busy_ports, *changes.locked_ports)):
        return not known.isdisjoint(changes.locked_ports)
    return not set(changes.locked_ports).issubset(changes.advisory_ports)


def _may_have_new_logins(before: Marks, after: Marks) -> bool:
    return before.logins is None or after.logins is None or after.logins - before.logins > after.own_logins


class History:
    """Compares each probe of a database with the previous one.

    It outlasts a series of probes, because a migration may change the schema before anybody asks for the next series.
    """

    def __init__(self) -> None:
        self._marks: Marks | None = None
        self._schema_changed_at = 0.0
        self._is_interrupted = False
        self._row_changes: deque[bool] = deque(maxlen=_PROBES_KEPT)
        self._new_logins: deque[bool] = deque(maxlen=_PROBES_KEPT)
        self._schema_changes: deque[bool] = deque(maxlen=2)  # A change must be reported for a whole look at a start.

    def begin_series(self) -> DataChanges | None:
        """Forget what was changing. Return what is known without a probe, or None if none has ever been answered."""
        self._is_interrupted = True
        self._row_changes.clear()
        self._new_logins.clear()
        self._schema_changes.clear()
        return DataChanges(schema_changed_at=self._schema_changed_at) if self._marks is not None else None

    def note(self, marks: Marks, now: float) -> DataChanges:
        """Take the result of a probe, and return what is changing. The first schema may have changed just now."""
        if self._marks is None or marks.schema != self._marks.schema:
            self._schema_changed_at = now
        before = marks if self._marks is None or self._is_interrupted else self._marks
        self._marks = marks
        self._is_interrupted = False
        self._schema_changes.append(marks.schema != before.schema)
        self._row_changes.append(marks.rows != before.rows)
        self._new_logins.append(_may_have_new_logins(before, marks))
        do_rows_change = sum(self._row_changes) > 1
        return DataChanges(
            schema=any(self._schema_changes),
            rows=do_rows_change,
            has_no_logins=do_rows_change and sum(self._new_logins) <= 1,
            busy_ports=marks.busy_ports,
            locked_ports=marks.locked_ports,
            advisory_ports=marks.advisory_ports,
            writing_ports=marks.writing_ports,
            schema_changed_at=self._schema_changed_at,
        )
