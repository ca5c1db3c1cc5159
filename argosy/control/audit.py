"""The audit log: which commands changed something, who sent them, and from where.

An entry is written in the transaction that makes the change where there is one, else before the answer.
"""

from __future__ import annotations

import logging
import re
from itertools import count
from typing import Any

from msgspec.structs import replace

from actors.operator.command import Command
from actors.operator.verbs.apps.service import FORWARD
from actors.replica.messages import Propose, Query
from actors.store_client import StoreClient
from argosy_core.rules.records import AUDIT, AuditEntry, key_of
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Store, prefix_end
from kernel.defects import report_if_defect
from kernel.errors import code_of

from .access import JOIN_TOKEN, EtcdRequest, Principal
from .refusals import RefusalLog

logger = logging.getLogger("argosy.audit")

#: Entries that are retained, and how many a host writes before it deletes the oldest.
ENTRIES_MAX = 10_000
TRIM_EVERY = 100
#: Codes of errors in the command itself: it changed nothing, so it is not logged.
_WRONG = ("bad_request", "missing", "unit_file")
#: The result of a command that the caller's role does not allow.
FORBIDDEN = "forbidden"
#: The longest description of a command's subject, in characters.
ABOUT_CHARS_MAX = 200
#: Arguments that are logged; others may be secret.
_ABOUT = (
    "action",
    "channel",
    "count",
    "every",
    "files",
    "group",
    "key",
    "machine",
    "preview",
    "max",
    "name",
    "path",
    "port",
    "registry",
    "role",
    "service",
    "services",
    "set",
    "snapshot",
    "to",
    "unit",
    "units",
    "version",
    "volume",
)
#: Likewise, the options of a command in a container.
_OPTIONS = ("user", "cap_add", "volumes", "ports")
#: Seconds for which the entry of a forwarded connection stands for the caller's next ones to the same port.
FORWARD_S = 600.0


class Logged:
    """The entry of a command that is being executed."""

    def __init__(self, key: bytes, entry: AuditEntry) -> None:
        self.key = key
        self.entry = entry
        self.is_stored = False

    @property
    def step(self) -> Operation:
        """The store command that writes the entry."""
        return commands.put(self.key, self.entry.dump())

    def joined(self, command: list[Any]) -> Operation | None:
        """A transaction that makes a change and writes the entry; None if the change does not fit into one."""
        name = commands.name_of(command)
        if name == commands.PUT:
            return commands.txn([], [Operation(commands.Command(command)), self.step])
        if name == commands.TXN and len((txn := commands.TxnView(command)).success) < TXN_OPERATIONS_MAX:
            return commands.txn(txn.compares, [*txn.success, self.step], txn.failure)
        return None


class AuditLog:
    """Writes the entries of one host's commands."""

    def __init__(self, actor: StoreClient, machine: str) -> None:
        self._actor = actor
        self._machine = machine
        self._written = 0
        self._numbers = count(1)  # keep the entries of one millisecond in order
        self._refusals = RefusalLog(actor)
        self._forwards: dict[tuple[str, str, str], float] = {}  # the times of the recent entries

    def covers(self, who: Principal, command: Command, now: float) -> bool:
        """Whether a recent entry stands for this command: a busy forwarded port would evict all other entries."""
        if command.verb != FORWARD.name:
            return False
        self._forwards = {key: at for key, at in self._forwards.items() if abs(now - at) < FORWARD_S}
        return _forward_key(who, command) in self._forwards

    def succeeded(self, who: Principal, command: Command, now: float) -> None:
        """Note that a logged command was executed."""
        if command.verb == FORWARD.name:
            self._forwards[_forward_key(who, command)] = now

    def begin(self, who: Principal, command: Command, host: str, now: float) -> Logged:
        """The entry of a command that ``host`` executes."""
        if self._written % TRIM_EVERY == 0:
            self._actor.start_task(self._trim())
        self._written += 1
        return Logged(key_of(AUDIT, self._name(now)), _entry(who, command, host, now))

    def forbidden(self, who: Principal, command: Command, host: str, now: float) -> None:
        """Record that the caller's role does not allow a command."""
        self._refusals.add(self._name(now), replace(_entry(who, command, host, now), result=FORBIDDEN))

    def _name(self, now: float) -> str:
        return f"{int(now * 1000):015d}-{self._machine[:12]}-{next(self._numbers):06d}"

    def refused(self, logged: Logged, error: Exception) -> None:
        """Record that a command failed, unless it was invalid; the error reply does not wait for the write."""
        result = code_of(error)
        if result == FORBIDDEN and not logged.is_stored:
            return  # see forbidden()
        if result not in _WRONG and logged.entry.proof != JOIN_TOKEN:  # guests could evict all other entries
            logged.entry = replace(logged.entry, result=result)
            self._actor.start_task(self.store(logged))

    def note(self, message: EtcdRequest, host: str, now: float) -> None:
        """Record a change that was requested through etcd's API; only the requester learns the result."""
        logged = self.begin(message.who, Command(message.request, {}), host, now)
        logged.entry = replace(logged.entry, result="asked")
        self._actor.start_task(self.store(logged))

    async def store(self, logged: Logged) -> None:
        """Store an entry by itself; a failure is only logged, since the command was executed."""
        try:
            await self._actor.ask(self._actor.raft_ref, Propose(logged.step), 6.0)
        except Exception as error:
            report_if_defect(error)
            logger.warning("an entry of the audit log could not be stored (%s): %s", error, logged.entry)

    async def _trim(self) -> None:
        def first_kept(store: Store) -> bytes | None:
            keys = [key for key, _ in store.range(AUDIT, prefix_end(AUDIT))]
            return keys[-ENTRIES_MAX] if len(keys) > ENTRIES_MAX else None

        try:
            end = await self._actor.ask(self._actor.raft_ref, Query(first_kept), 6.0)
            if end is not None:
                await self._actor.ask(self._actor.raft_ref, Propose(commands.delete_range(AUDIT, end)), 6.0)
        except Exception as error:
            report_if_defect(error)
            logger.info("the audit log is trimmed later: %s", error)


def _forward_key(who: Principal, command: Command) -> tuple[str, str, str]:
    return who.name, re.sub(r":\d+$", "", who.address), about(command)


def _entry(who: Principal, command: Command, host: str, now: float) -> AuditEntry:
    return AuditEntry(
        time=round(now, 3),
        who=who.name,
        proof=who.proof,
        address=who.address,
        machine=host,
        verb=command.verb,
        about=about(command),
    )


def about(command: Command) -> str:
    """What a command is about: names, never contents."""
    options = given if isinstance(given := command.args.get("options"), dict) else {}
    words = ["privileged"] if options.get("is_privileged") else []
    for key in (*_ABOUT, *_OPTIONS):
        value = (options if key in _OPTIONS else command.args).get(key)
        if isinstance(value, list | tuple):
            value = ", ".join(str(one.get("name", "")) if isinstance(one, dict) else str(one) for one in value)
        if isinstance(value, str | int) and value != "" and value is not False and (value != 0 or key == "count"):
            words.append(f"{key} {value}")
    if command.verb == "app.scale":
        words += [f"{service}={count}" for service, count in (command.args.get("replicas") or {}).items()]
    room = ABOUT_CHARS_MAX + 2
    for done, at in enumerate(sorted(range(len(words)), key=lambda at: len(words[at]))):  # a long one hides no other
        words[at] = _shortened(words[at], max(room // (len(words) - done) - 2, 20))
        room -= len(words[at]) + 2
    return _shortened("; ".join(words), ABOUT_CHARS_MAX)


def _shortened(text: str, length: int) -> str:
    return text if len(text) <= length else text[: length - 1] + "…"
