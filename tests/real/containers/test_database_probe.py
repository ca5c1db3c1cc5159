"""PostgreSQL and MariaDB tell what changes in them, and a statement stays one while they report on it."""

from __future__ import annotations

import time
from contextlib import closing
from typing import NamedTuple

import pytest

from argosy.drivers.containers.access.activity import measure
from argosy.drivers.containers.access.checks import output_of
from argosy.drivers.containers.engine.client import Engine
from argosy_core.rules.container.database_probe import command_for, read_marks
from argosy_core.rules.container.work import Work
from argosy_core.rules.sessions import Execute
from argosy_core.rules.unitfile import parser

from ...waiting import wait_until
from ..apps import stock_images
from ..engine import missing

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
_PASSWORD = "correct horse"
_MARIADB = stock_images.Image(
    "mariadb:10.11",
    "mariadb-server-core mariadb-server mariadb-client-core gosu bash",
    {"Env": ["PATH=/usr/sbin:/usr/bin"], "Volumes": {"/var/lib/mysql": {}}},
    "mysql",
    ("var/lib/mysql", "run/mysqld"),
)
_START_MARIADB = f"""
printf '{_PASSWORD}\\n' > /password
cat > /etc/mysql/my.cnf <<END
[client-server]
socket = /run/mysqld/mysqld.sock
[mariadbd]
datadir = /var/lib/mysql
skip-name-resolve
innodb-log-file-size = 16M
innodb-use-native-aio = 0
END
mariadb-install-db --user=mysql --force --skip-test-db
gosu mysql mariadbd --bootstrap <<END
flush privileges;
alter user root@localhost identified by '{_PASSWORD}';
create database shop;
create user shop@'%';
grant all on shop.* to shop@'%';
END
exec gosu mysql mariadbd
"""


class Kind(NamedTuple):
    image: stock_images.Image
    folder: str
    command: list[str]
    variables: dict[str, str]
    client: list[str]
    #: It holds the strongest lock on the table ``posts`` for an hour.
    locking: str
    #: It takes minutes or more, and the server keeps sending something meanwhile.
    reporting: str
    #: It takes an advisory lock, and keeps it for an hour.
    leading: str
    #: The client's options for a user whom the server refuses.
    stranger: list[str]


_KINDS = {
    "postgres": Kind(
        stock_images.POSTGRES,
        "/var/lib/postgresql/data",
        ["postgres"],
        {"POSTGRES_PASSWORD": _PASSWORD},
        ["psql", "-h", "127.0.0.1", "-U", "postgres", "-c"],
        "begin; lock posts; select pg_sleep(3600)",
        "do $$ begin loop raise notice 'converting'; perform pg_sleep(1); end loop; end $$",
        "select pg_advisory_lock(1), pg_sleep(3600)",
        ["-U", "nobody", "-w"],
    ),
    "mariadb": Kind(
        _MARIADB,
        "/var/lib/mysql",
        ["sh", "-ec", _START_MARIADB],
        {"MARIADB_ROOT_PASSWORD_FILE": "/password"},
        ["mariadb", "-h127.0.0.1", "-ushop", "shop", "-e"],
        "lock table posts write; select sleep(3600)",
        # MariaDB reports only between batches of rows. These are cheap, so that a busy machine misses no report.
        "create table big engine = MyISAM select seq from seq_1_to_6000000; "
        "alter table big add digest char(64) as (sha2(repeat('x', 10000 + seq % 2), 256)) stored, algorithm = copy",
        "select get_lock('leader', 3600), sleep(3600)",
        ["-unobody", "-pwrong"],
    ),
}


class Server:
    def __init__(self, engine: Engine, container: str, kind: Kind) -> None:
        self.kind = kind
        self._engine = engine
        self._container = container
        text = f"[Container]\nImage={kind.image.name}\nVolume=rows:{kind.folder}\n[X-Argosy]\nApplication=shop\n"
        self._probe = command_for(parser.load_shared("shop-db.container", text))

    def marks(self):
        return read_marks(output_of(self._engine, self._container, self._probe) or "")

    def run(self, statement: str) -> bool:
        return output_of(self._engine, self._container, [*self.kind.client, statement]) is not None

    def fail_to_log_in(self) -> None:
        argv = [*self.kind.client[:-1], *self.kind.stranger, self.kind.client[-1], "select 1"]
        assert output_of(self._engine, self._container, argv) is None

    def begin(self, statement: str, *more: str) -> int:
        """Start a client, and return the id of its process."""
        argv = [*self.kind.client, statement, *more]
        command, _ = self._engine.enter(self._container, argv, {}, False, Execute(is_detached=True))
        return wait_until("the client", lambda: self._engine.entered(command)[1])


@pytest.fixture(scope="module", params=_KINDS)
def server(request, shared_engine):
    kind = _KINDS[request.param]
    stock_images.load(shared_engine.client(), kind.image)
    with closing(shared_engine.client()) as client:
        container = client.create_container(kind.image.name, kind.command, environment=kind.variables)["Id"]
        client.start(container)
        server = Server(Engine(shared_engine.url), container, kind)

        def is_up() -> bool:
            if not client.inspect_container(container)["State"]["Running"]:
                pytest.fail(client.logs(container).decode())
            return server.run("create table posts (id integer)")

        wait_until("the server", is_up, look_s=1)
        yield server
        client.remove_container(container, v=True, force=True)


def test_polling_and_temporary_tables_change_nothing(server) -> None:
    before = server.marks()
    assert server.run("select * from posts for update; create temporary table scratch (id integer)")
    assert server.run("create table if not exists posts (id integer)")
    assert before is not None and server.marks()._replace(logins=before.logins) == before


def test_rows_and_the_schema_are_told_apart(server) -> None:
    before = server.marks()
    assert server.run("insert into posts (id) values (1)")
    wait_until("the row to be counted", lambda: server.marks().rows != before.rows)
    assert server.marks().schema == before.schema
    assert server.run("alter table posts add title text")
    assert server.marks().schema != before.schema


def test_only_accepted_logins_are_counted(server) -> None:
    def logins_during(action) -> int:
        before = server.marks()
        action()
        after = server.marks()
        return after.logins - before.logins - after.own_logins

    assert logins_during(lambda: [server.run("select 1") for _ in range(3)]) == 3
    assert logins_during(lambda: [server.fail_to_log_in() for _ in range(3)]) == 0


@pytest.mark.parametrize("server", ["postgres"], indirect=True)
def test_a_transaction_that_has_changed_the_schema_is_busy_between_its_statements(server) -> None:
    """MariaDB commits each change of the schema at once."""
    assert not server.marks().busy_ports
    server.begin("begin; create table drafts (id integer)", "-c", r"\! sleep 3600")
    wait_until("the transaction to be named", lambda: (marks := server.marks()) and marks.busy_ports, look_s=1)
    assert len(server.marks().writing_ports) == 1
    assert server.run("select pg_terminate_backend(pid) from pg_stat_activity where state = 'idle in transaction'")
    wait_until("the transaction to end", lambda: (marks := server.marks()) and not marks.busy_ports, look_s=1)


def test_a_lock_keeps_no_probe_waiting(server) -> None:
    server.begin(server.kind.locking)
    wait_until("the statement to be named", lambda: (marks := server.marks()) and marks.busy_ports, look_s=1)


def test_a_wait_for_an_advisory_lock_is_named(server) -> None:
    server.begin(server.kind.leading)
    server.begin(server.kind.leading)
    marks = wait_until("the wait", lambda: (found := server.marks()) and found.advisory_ports and found, look_s=1)
    assert len(marks.advisory_ports) == 1 and marks.locked_ports == marks.advisory_ports


def test_reports_are_no_answer(server) -> None:
    pid = server.begin(server.kind.reporting)
    work = Work(time.monotonic())

    def has_outlasted_reports() -> bool:
        activity = measure(pid)._replace(awaiting=frozenset())  # As on another machine, no process's title helps.
        return work.note(activity, False, time.monotonic()).statement_s > 10

    wait_until("the statement to grow old", has_outlasted_reports, look_s=1)
