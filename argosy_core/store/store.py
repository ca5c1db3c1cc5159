"""The store is the replicated state machine. It consists of a keyspace and the commands that change it.

Every peer applies every committed command here, in the same order, and must get the same result: it depends
on nothing but the command and the state.  Commands are applied again at every start, so one that raises
would stop all peers for good.  Therefore arguments are checked first, and a malformed command is refused.
``entries.py`` decides whether a peer may go on after that.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import Any

from . import auth, commands, kv, locks, tree
from .image import Image
from .keyspace import OWN_PREFIX, Change, Event, Item, Keyspace, StoreError, TreeNote, prefix_end
from .shapes import Check, compare, data, each, flag, number, optional, step, table, text, whole

__all__ = [
    "COMMANDS",
    "OWN_PREFIX",
    "Change",
    "Event",
    "Item",
    "Store",
    "StoreError",
    "TreeNote",
    "is_well_formed",
    "prefix_end",
    "refusal_of",
]

logger = logging.getLogger("argosy.store")


class CommandHandler:
    """A handler has the function that applies a command, and the checks of that command's arguments."""

    def __init__(
        self, function: Callable[..., Any], arguments: tuple[Check, ...] = (), optional_count: int = 0
    ) -> None:
        self.function = function
        self.arguments = arguments
        self.optional_count = optional_count  # trailing arguments that may be omitted

    def accepts(self, arguments: list[Any]) -> bool:
        """Return whether these arguments have the right number and types."""
        checks = self.arguments
        if not len(checks) - self.optional_count <= len(arguments) <= len(checks):
            return False
        for position, argument in enumerate(arguments):  # noqa: SIM110 - a hot path
            if not checks[position](argument):
                return False
        return True


class Store(Keyspace):
    """The store is a keyspace that applies commands, and can write itself out as the records of a snapshot."""

    def apply(self, now_ms: int, command: list[Any]) -> tuple[Any, list[Event]]:
        """Apply one command at log time ``now_ms``, and return its result and the new events.

        A refused command returns its :class:`StoreError` as the result and changes nothing.
        """
        self.log_time_ms = max(self.log_time_ms, now_ms)
        before = self.revision
        name = command[0] if command else ""
        known = COMMANDS.get(name) if type(name) is str else None
        arguments = command[1:]
        if known is None or not known.accepts(arguments):
            return refusal_of(command), []
        try:
            result = known.function(self, *arguments)
        except StoreError as error:
            self.undo()
            return error, []
        except Exception as fault:  # a defect here must not stop every peer, now and at each start
            logger.exception("the command %r could not be applied; every peer skips it", name)
            self.undo()
            refusal = StoreError("fault", f"{name}: {type(fault).__name__}")
            refusal.__cause__ = fault  # The applier reports it as a defect.
            return refusal, []
        count = self.revision - before  # every revision is one event
        if not count:
            return result, []
        fresh = [self.events.newest] if count == 1 else list(self.events.since(before + 1))
        self.trim()
        return result, fresh

    def dump(self) -> Iterator[bytes]:
        """Return the current state as CBOR records, in the format of ``argosy_core/store/image.py``."""
        return Image(self).records()


def _locksmith(store: Store, command: list[Any]) -> Any:
    """Run a command of the v2 tree that changes locksmith's record, and update the lock."""
    result = COMMANDS[command[0]].function(store, *command[1:])
    locks.take_over(store, command[1])
    return result


def _change_of_tree(value: Any) -> bool:
    """Return whether a value is a command that changes a path of the v2 tree."""
    return is_well_formed(value) and commands.name_of(value).startswith("v2_")


def is_well_formed(value: Any) -> bool:
    """Return whether a value is a command whose arguments have the right types, so that a view can read it."""
    if type(value) is not list or not value:
        return False
    handler = COMMANDS.get(commands.name_of(value))
    return handler is not None and handler.accepts(value[1:])


def refusal_of(command: list[Any]) -> StoreError:
    """Return the error for a command that is not well formed."""
    name = command[0] if command else ""
    if type(name) is str and name in COMMANDS:
        return StoreError("malformed", f"{name}: the arguments are not what this command takes")
    return StoreError("unknown_command", f"no command is named {name!r}")


#: Logs of earlier releases are applied with this table, so no command and no form of its arguments may ever leave it.
COMMANDS: dict[str, CommandHandler] = {
    commands.PUT: CommandHandler(kv.put, (data, optional(data), optional(number)), 1),
    commands.DELETE: CommandHandler(kv.delete, (data, optional(data), flag), 2),
    commands.TXN: CommandHandler(kv.txn, (each(compare), each(step), each(step), flag), 1),
    commands.LONG_TXN: CommandHandler(kv.txn, (each(compare), each(step), each(step), flag, number)),
    commands.LEASE_GRANT: CommandHandler(kv.grant_lease, (number, whole)),
    commands.LEASE_EXTEND: CommandHandler(kv.extend_leases, (each(number), whole)),
    commands.LEASE_REVOKE: CommandHandler(kv.revoke_leases, (each(number), flag), 1),
    commands.COMPACT: CommandHandler(kv.compact, (whole, flag), 1),
    commands.HISTORY: CommandHandler(kv.set_history, (number, number)),
    commands.AUTH: CommandHandler(auth.change, (text, table)),
    commands.LOCK: CommandHandler(locks.apply, (text, text, table)),
    commands.LOCKSMITH: CommandHandler(_locksmith, (_change_of_tree,)),
    commands.EXPIRE: CommandHandler(tree.expire),
    commands.V2_SET: CommandHandler(tree.set_node, (text, data, optional(number), flag, flag), 1),
    commands.V2_CREATE: CommandHandler(tree.create, (text, data, optional(number), flag, flag)),
    commands.V2_UPDATE: CommandHandler(tree.update, (text, optional(data), optional(number), flag)),
    commands.V2_CAS: CommandHandler(
        tree.compare_and_swap, (text, data, optional(number), optional(data), number, flag)
    ),
    commands.V2_DELETE: CommandHandler(tree.delete, (text, flag, flag)),
    commands.V2_CAD: CommandHandler(tree.compare_and_delete, (text, optional(data), number)),
}
