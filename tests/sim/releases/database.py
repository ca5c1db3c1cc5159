"""A database with its connections, its locks and the state of one migration. It has facts only, and judges nothing."""

from __future__ import annotations

from dataclasses import dataclass

#: The messages in each direction with which a client logs in.
_LOGIN = 3


@dataclass(eq=False)
class Connection:
    """One client's socket, with the figures that the kernel keeps of it."""

    name: str
    port: int
    sent: int = _LOGIN
    received: int = _LOGIN
    #: The server is executing its statement, or that waits for a lock.
    is_pending: bool = False
    #: The client has spoken last. A notice or a progress report ends that, although the statement goes on.
    has_spoken_last: bool = False

    def send(self) -> None:
        self.sent += 1
        self.is_pending = True
        self.has_spoken_last = True

    def receive_report(self) -> None:
        self.received += 1
        self.has_spoken_last = False

    def receive_answer(self) -> None:
        self.receive_report()
        self.is_pending = False

    def ask(self, times: int = 1) -> None:
        """Exchange statements that are answered at once."""
        self.sent += times
        self.received += times


class Database:
    """Its one interesting table is read by every page, and altered by the migration."""

    def __init__(self) -> None:
        #: The statements that have changed the schema, and the rows that have been written, by whichever client.
        self.schema_changes = 0
        self.written_rows = 0
        #: The logins that it has accepted.
        self.logins = 0
        #: The connections whose open transactions have read the table.
        self.readers: set[Connection] = set()
        #: The connections whose ALTER TABLE waits for those. The server keeps a statement whose client has gone.
        self.queued: list[Connection] = []
        #: The connections that wait for an advisory lock, which keeps no page waiting.
        self.advisory_queue: list[Connection] = []
        #: The connections whose open transactions have written rows.
        self.writers: set[Connection] = set()
        #: What the migration tool has recorded: its first statement, the later steps, and its end.
        self.is_altered = False
        self.steps_done = 0
        self.is_migrated = False
        #: The connection that has set the tool's lock.
        self.migrator: Connection | None = None
        #: That lock is a row, which only the tool removes. Otherwise it ends with the connection.
        self.is_lock_lasting = False

    @property
    def is_table_blocked(self) -> bool:
        """Whether a read has to wait. It queues behind a statement that wants the table for itself."""
        return bool(self.queued)

    @property
    def has_new_data(self) -> bool:
        return self.is_altered or self.is_migrated

    def alter_table(self, connection: Connection) -> None:
        connection.send()
        self.queued.append(connection)
        self._grant_locks()

    def disconnect(self, connection: Connection) -> None:
        self.readers.discard(connection)
        self.writers.discard(connection)
        if connection in self.advisory_queue:
            self.advisory_queue.remove(connection)
        if self.migrator is connection and not self.is_lock_lasting:
            self.migrator = None
        self._grant_locks()

    def _grant_locks(self) -> None:
        while self.queued and not self.readers:
            self.queued.pop(0).receive_answer()
            self.schema_changes += 1
            self.is_altered = True
