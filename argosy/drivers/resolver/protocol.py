"""What the host process and the resolver tell each other: lines of JSON on a Unix socket.

The host sends a :class:`~argosy_core.rules.network.names_table.Change` on each line, the whole table first.  The
resolver sends :class:`Report`.  A host replaces a resolver whose first report has other settings than it would give a
new one.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

import msgspec

from argosy_core.rules.network.names_table import Change, Table
from argosy_core.rules.network.resolv_conf import ResolvConf
from argosy_core.rules.records import Record

#: Files in the resolver's directory.
SOCKET_FILE = "resolver.sock"
TABLE_FILE = "table.json"
#: Bytes of one line to the resolver, and of one from it.
CHANGE_BYTES_MAX = 256 * 1024 * 1024
REPORT_BYTES_MAX = 64 * 1024
#: Instead of a change: the resolver must exit.
QUIT = b"quit\n"
#: How a query can end.
OUTCOMES = ("answered", "forwarded", "nxdomain", "refused", "failed")

Address = tuple[str, int]


class Listener(Record, frozen=True):
    """An address at which the resolver answers, over UDP and TCP."""

    address: Address
    #: the servers for other names; None: those of the machine's resolv.conf
    forwarders: tuple[Address, ...] | None = None
    #: those of Docker's own settings, which replace the machine's for containers
    engine_servers: tuple[Address, ...] = ()


class Settings(Record, frozen=True):
    """What a resolver is started with."""

    version: str  # of Argosy, and its place: a resolver must not keep the previous slot in use
    listeners: tuple[Listener, ...]


class Report(Record, frozen=True, omit_defaults=True):
    """A line from the resolver."""

    settings: Settings | None = None
    wanted: str = ""  # the name of a service that the table lacks
    queries: dict[str, int] | None = None  # by outcome, since the process started


class Saved(Record, frozen=True):
    """The content of :data:`TABLE_FILE`."""

    boot_id: str
    table: Change


class TableEncoder:
    """Writes successive versions of :class:`Saved`, and encodes only the entries that have changed."""

    def __init__(self) -> None:
        self._known: dict[str, dict[str, tuple[Record, msgspec.Raw]]] = {}  # by field and name

    def encode(self, boot: str, table: Change) -> bytes:
        """Return the content of :data:`TABLE_FILE`."""
        services = self._entries("services", table.services)
        networks = self._entries("networks", table.networks)
        fields = {**msgspec.structs.asdict(table), "services": services, "networks": networks}
        return msgspec.json.encode({"boot_id": boot, "table": fields})

    def _entries(self, field: str, entries: Mapping[str, Record | None]) -> dict[str, msgspec.Raw]:
        known = self._known.get(field, {})
        self._known[field] = {
            name: known[name] if name in known and known[name][0] is entry else (entry, msgspec.Raw(entry.dump()))
            for name, entry in entries.items()
            if entry is not None
        }
        return {name: encoded for name, (_, encoded) in self._known[field].items()}


def boot_id() -> str:
    """Identifies the current boot: after another one, no client remembers an address."""
    with open("/proc/sys/kernel/random/boot_id") as file:
        return file.read().strip()


def load_table(path: str, directory: int | None = None) -> Table:
    """The saved table; an empty one if it is missing, damaged or from an earlier boot."""
    table = Table()
    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags, dir_fd=directory)) as file:
            saved = Saved.load(file.read())
        if saved.boot_id == boot_id():
            table.apply(saved.table)
    except OSError, msgspec.DecodeError:
        pass  # the host process sends the whole table when it connects
    return table


def machine_conf() -> ResolvConf:
    """The machine's own settings, which Argosy never changes."""
    try:
        with open("/etc/resolv.conf", errors="replace") as file:
            return ResolvConf.parse(file.read())
    except OSError:
        return ResolvConf()
