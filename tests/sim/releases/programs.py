"""The programs of a generated project. Each is a script that acts once a second, and shows what a real one would."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

import pytest

from argosy_core.rules.workloads import Activity, Exchange, LogLine

from ..operations import programs
from ..operations.project import NEW, OLD
from ..operations.sites import DATABASE, ROWS
from ..ports.processes import SimHandle
from .database import Connection, Database
from .projects import Afterwards, Holder, Manner, Meanwhile, Migrator, OldVersion, Port, Project, Worker

WEB = "web"
WORKER = "worker"
JOB = "migrate"
#: The seconds that a program computes before it connects to the database.
BOOT_S = 2
_MIGRATING_SERVICES = {Migrator.WEB: WEB, Migrator.WORKER: WORKER, Migrator.JOB: JOB}
_HOLDING_SERVICES = {Holder.WEB: WEB, Holder.REPLICA: WEB, Holder.WORKER: WORKER}
_ONE_STATEMENT = (Manner.STATEMENT, Manner.NOTICES, Manner.PROGRESS, Manner.INDEX, Manner.IMPATIENT)
_QUICK_UPDATES_PER_S = 20
_JOBS_PER_S = 5
_PROGRESS_S = 5
#: The seconds of an impatient migration's ``lock_timeout``, and those after which it tries again.
_LOCK_TIMEOUT_S = 5
_RETRY_S = 3

#: Each ``yield`` lets a second pass.
type Script = Iterator[None]


@dataclass(eq=False)
class Program(programs.Program):
    """One start of a container. Its script sets ``ready_at`` when it gets there."""

    #: Its port is open before it is ready, and answers with 503.
    has_starting_page: bool = False
    connection: Connection | None = None
    #: It has begun the migration, and has not finished it.
    is_migrating: bool = False
    cpu_s: float = 0.0
    line: LogLine = field(default_factory=lambda: LogLine(0.0, ""))
    #: It starts a client for each step, which is connected too briefly for any look to find it.
    has_brief_clients: bool = False
    has_postgres: bool = True
    #: The connections that it has closed. The kernel remembers each for a while.
    closed: int = 0

    def open_ports(self) -> tuple[int, ...]:
        is_listening = self.is_up or (self.is_alive and self.has_starting_page)
        return (self.port,) if self.port and is_listening else ()

    def measure(self) -> Activity:
        activity = Activity({1: self.cpu_s}, accepting=self.open_ports())
        if self.closed:
            activity = activity._replace(closed=frozenset({f"client {self.closed}"}))
        if self.service.name == DATABASE:
            return activity._replace(writes={f"{ROWS}/wal": 50})
        if (connection := self.connection) is None or self.has_brief_clients:
            return activity
        names = frozenset({connection.name})
        # Only the processes of PostgreSQL tell in their titles that they are busy.
        is_awaiting = connection.has_spoken_last or (connection.is_pending and self.has_postgres)
        return activity._replace(
            connections=names,
            databases=names,
            client_ports={connection.name: connection.port},
            awaiting=names if is_awaiting else frozenset(),
            exchanges={connection.name: Exchange(connection.sent, connection.received)},
        )

    def last_line(self) -> LogLine:
        return self.line

    def print(self, text: str) -> None:
        self.line = LogLine(self.shim.workloads.machine.wall(), text)


class Programs(programs.Programs):
    """The containers of one project, and their database. :meth:`prepare` must be called before the first one starts."""

    program_class = Program

    def prepare(self, project: Project, migration_s: float) -> None:
        self.project = project
        self.database = Database()
        self.database.is_lock_lasting = project.old_version is OldVersion.LOCKED_OUT
        #: How often the database has been asked what changes.
        self.probes = 0
        #: When the migration has ended.
        self.migrated_at = math.inf
        #: What has happened, with its time.
        self.events: list[tuple[float, str]] = []
        self._steps = round(migration_s)
        self.observers.append(self._begin)

    def _teach_engine(self, patch: pytest.MonkeyPatch) -> None:
        def answer_probe(handle: SimHandle, argv: list[str], done: Callable[[str | None], None]) -> None:
            self.probes += 1
            clients = (program.connection for program in self.running() if program.connection is not None)
            lines = [f"schema {self.database.schema_changes}", f"rows {self.database.written_rows}"]
            lines += [f"logins {self.database.logins + self.probes}"]
            lines += [f"busy {client.port}" for client in clients if client.is_pending]
            lines += [f"locked {client.port}" for client in self.database.queued + self.database.advisory_queue]
            lines += [f"writing {port}" for port in sorted(client.port for client in self.database.writers)]
            lines += [f"advisory {client.port}" for client in self.database.advisory_queue]
            handle._owner.machine.later(0.2, lambda: done("\n".join(lines)))

        super()._teach_engine(patch)
        patch.setattr(SimHandle, "read_inside", answer_probe)

    def _tell(self, program: Program, text: str) -> None:
        self.events.append((self._world.now, f"{program.shim.unit} (version {program.version}) {text}"))

    def _begin(self, program: Program) -> None:
        self._tell(program, "starts")
        program.print("starting")
        if program.service.name != DATABASE:
            program.ready_at = math.inf
            program.has_postgres = self.project.engines[0] == "postgres"
            self._resume(program, self._run(program))

    def _resume(self, program: Program, script: Script) -> None:
        if program.is_alive:
            next(script, None)
            self._world.call_later(1.0, lambda: self._resume(program, script))

    def _note_end(self, unit: str, machine: str) -> None:
        program = self._latest.get((machine, unit))
        if program is None or program.ended != math.inf:
            return
        program.ended = self._world.now
        self._tell(program, f"exits: {program.line.text}" if program.has_exited else "is stopped")
        if program.is_migrating:
            self.damage.append(f"{program} is stopped after {program.ended - program.began:.0f} s of its migration")
        self._disconnect(program)

    def _connect_to_database(self, program: Program) -> Connection:
        self.database.logins += 1
        program.connection = Connection(f"{program.shim.unit} at {self._world.now}", 32_768 + self.all.index(program))
        return program.connection

    def _disconnect(self, program: Program) -> None:
        if program.connection is not None:
            self.database.disconnect(program.connection)
            program.connection = None

    def _exit(self, program: Program, last_words: str, status: int = 1) -> Script:
        """End a program. Its script is never resumed."""
        program.print(last_words)
        program.exit(status)
        yield

    # -- the scripts --------------------------------------------------------------------------------

    def _run(self, program: Program) -> Script:
        for _ in range(BOOT_S):
            program.cpu_s += 0.8
            yield
        connection = self._connect_to_database(program)
        if program.version == OLD:
            yield from self._start_old_version(program, connection)
        else:
            yield from self._start_new_version(program, connection)
        if program.service.name == JOB:
            yield from self._exit(program, "done", status=0)
        if program.service.name == WEB and program.version == NEW:
            yield from self._break_down(program)
        program.ready_at = self._world.now
        program.hangs = lambda: self.database.is_table_blocked
        self._tell(program, "is up")
        if program.version == OLD and program.service.name == _HOLDING_SERVICES.get(self.project.holder):
            while self.database.is_table_blocked:
                yield
            self.database.readers.add(connection)
        if program.service.name == WORKER:
            yield from self._take_jobs(connection)

    def _start_old_version(self, program: Program, connection: Connection) -> Script:
        connection.ask()
        if self.project.old_version is OldVersion.REFUSES and self.database.has_new_data:
            yield from self._exit(program, "the database has a migration that this version does not know")
        if self.database.is_lock_lasting and self.database.migrator is not None:
            yield from self._exit(program, "the migration table is already locked")

    def _start_new_version(self, program: Program, connection: Connection) -> Script:
        project = self.project
        if program.service.name == _MIGRATING_SERVICES.get(project.migrator):
            program.has_starting_page = project.port is Port.ANSWERS_503
            yield from self._migrate(program, connection)
        elif project.meanwhile is Meanwhile.QUEUE:
            yield from self._await_advisory_lock(connection, is_free=lambda: self.database.is_migrated)
        elif project.meanwhile is not Meanwhile.CARRY_ON:
            while not self.database.is_migrated:
                program.has_starting_page = project.meanwhile is Meanwhile.FAIL_CHECK
                connection.ask()
                if project.meanwhile is Meanwhile.EXIT:
                    yield from self._exit(program, "the new table does not exist")
                program.print("waiting for the migration")
                yield
                yield

    def _migrate(self, program: Program, connection: Connection) -> Script:
        database = self.database
        connection.send()
        while database.migrator is not None:
            if database.is_lock_lasting:
                yield from self._exit(program, "the migration table is already locked")
            yield
        connection.receive_answer()
        if database.is_migrated:
            return
        database.migrator = connection
        program.is_migrating = True
        program.print("migrating")
        self._tell(program, "begins the migration")
        if self.project.manner is Manner.TRANSACTION:
            database.writers.add(connection)
        elif self.project.manner is not Manner.INDEX:
            yield from self._alter_table(program, connection)
        if self.project.manner in _ONE_STATEMENT:
            yield from self._await_statement(connection)
        else:
            yield from self._step(program)
        database.is_migrated = True
        database.migrator = None
        database.writers.discard(connection)
        program.is_migrating = False
        self.migrated_at = self._world.now
        self._tell(program, "has finished the migration")

    def _alter_table(self, program: Program, connection: Connection) -> Script:
        database = self.database
        patience_s = _LOCK_TIMEOUT_S if self.project.manner is Manner.IMPATIENT else math.inf
        while not database.is_altered:
            database.alter_table(connection)
            if not connection.is_pending:
                return
            self._tell(program, "waits for a lock, and all pages wait behind it")
            gives_up_at = self._world.now + patience_s
            while connection.is_pending and self._world.now < gives_up_at:
                yield
            if connection.is_pending:
                database.queued.remove(connection)
                connection.receive_answer()
                program.print("canceling statement due to lock timeout")
                yield from [None] * _RETRY_S
            else:
                self._tell(program, "gets the lock")

    def _await_advisory_lock(self, connection: Connection, is_free: Callable[[], bool]) -> Script:
        connection.send()
        self.database.advisory_queue.append(connection)
        while not is_free():
            yield
        self.database.advisory_queue.remove(connection)
        connection.receive_answer()

    def _await_statement(self, connection: Connection) -> Script:
        manner = self.project.manner
        connection.send()
        for second in range(1, self._steps + 1):
            yield
            if manner is Manner.NOTICES or (manner is Manner.PROGRESS and second % _PROGRESS_S == 0):
                connection.receive_report()
        connection.receive_answer()
        self.database.schema_changes += 1

    def _step(self, program: Program) -> Script:
        """Do the steps that are left."""
        database = self.database
        manner = self.project.manner
        connection = program.connection
        program.has_brief_clients = manner is Manner.CLIENTS
        while database.steps_done < self._steps:
            statements = _QUICK_UPDATES_PER_S if manner is Manner.QUICK else 1
            connection.ask(statements)
            if manner in (Manner.QUICK, Manner.PACED, Manner.TRANSACTION):
                database.written_rows += statements
            else:
                database.schema_changes += 1
            database.steps_done += 1
            program.closed += program.has_brief_clients
            database.logins += program.has_brief_clients
            if manner is not Manner.QUICK:
                program.print(f"step {database.steps_done}")
            yield
        program.has_brief_clients = False

    def _break_down(self, program: Program) -> Script:
        afterwards = self.project.afterwards
        if afterwards is Afterwards.EXITS:
            yield from self._exit(program, "SIGNING_KEY is not set")
        if afterwards is Afterwards.RETRIES:
            self._disconnect(program)  # A refused login is over too soon for any look to find it.
        while afterwards is not Afterwards.WORKS:
            if afterwards is Afterwards.RETRIES:
                program.closed += 1
                program.print("password authentication failed; trying again")
            yield

    def _take_jobs(self, connection: Connection) -> Script:
        if self.project.worker is Worker.STANDS_BY:
            yield from self._await_advisory_lock(connection, is_free=lambda: False)
        while True:
            connection.ask(_JOBS_PER_S)
            if self.project.worker is Worker.BUSY:
                connection.ask(_JOBS_PER_S)
                self.database.written_rows += _JOBS_PER_S
            yield
