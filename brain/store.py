"""The replicated state machine: a keyspace, and the commands that change it.

Every peer applies every committed command here, in the same order, and must get the same result: it depends
on nothing but the command and the state.  Commands are applied again at every start, so one that raises
would stop all peers for good.  Therefore arguments are checked first, and a malformed command is refused.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import Any

from kernel._aliases import keep_old_names

from . import auth, kv, locks, tree
from .image import Image
from .keyspace import OWN_PREFIX, Change, Event, Item, Keyspace, StoreError, TreeNote, prefix_end
from .shapes import Check, compare, data, each, flag, number, optional, step, table, text, whole

__all__ = ["COMMANDS", "OWN_PREFIX", "Change", "Event", "Item", "Store", "StoreError", "TreeNote", "prefix_end"]

logger = logging.getLogger("argosy.store")


class CommandHandler:
    """A command of the store: its function, and the checks of its arguments."""

    def __init__(
        self, function: Callable[..., Any], arguments: tuple[Check, ...] = (), optional_count: int = 0
    ) -> None:
        self.function = function
        self.arguments = arguments
        self.optional_count = optional_count  # arguments at the end that may be left out

    def accepts(self, arguments: list[Any]) -> bool:
        """Whether the command may have these arguments."""
        checks = self.arguments
        if not len(checks) - self.optional_count <= len(arguments) <= len(checks):
            return False
        for position, argument in enumerate(arguments):  # noqa: SIM110 - a hot path
            if not checks[position](argument):
                return False
        return True


class Store(Keyspace):
    """See the module docstring."""

    def apply(self, now_ms: int, command: list[Any]) -> tuple[Any, list[Event]]:
        """Apply one command at log time ``now_ms``; returns (result, new events).

        A refused command returns its :class:`StoreError` as the result and changes nothing.
        """
        self.log_time_ms = max(self.log_time_ms, now_ms)
        before = self.revision
        name = command[0] if command else ""
        known = COMMANDS.get(name) if type(name) is str else None
        if known is None:
            return StoreError("unknown_command", f"no command is named {name!r}"), []
        arguments = command[1:]
        if not known.accepts(arguments):
            return StoreError("malformed", f"{name}: the arguments are not what this command takes"), []
        try:
            result = known.function(self, *arguments)
        except StoreError as error:
            self.undo()
            return error, []
        except Exception as fault:  # a defect here must not stop every peer, now and at each start
            logger.exception("the command %r could not be applied; every peer skips it", name)
            self.undo()
            return StoreError("fault", f"{name}: {type(fault).__name__}"), []
        count = self.revision - before  # every revision is one event
        fresh = [self.events[-1]] if count == 1 else [self.events[at] for at in range(-count, 0)]
        if count:
            self.trim()
        return result, fresh

    def dump(self) -> Iterator[bytes]:
        """The state as CBOR records, as of now; see ``brain/image.py``."""
        return Image(self).records()


def _locksmith(store: Store, command: list[Any]) -> Any:
    """Run a command of the v2 tree that changes locksmith's record, and update the lock."""
    result = COMMANDS[command[0]].function(store, *command[1:])
    locks.take_over(store, command[1])
    return result


def _change_of_tree(value: Any) -> bool:
    """Whether a value is a command that changes a path of the v2 tree."""
    if type(value) is not list or not value or not text(value[0]):
        return False
    return value[0].startswith("v2_") and value[0] in COMMANDS and COMMANDS[value[0]].accepts(value[1:])


COMMANDS: dict[str, CommandHandler] = {
    "put": CommandHandler(kv.put, (data, optional(data), optional(number)), 1),
    "delete": CommandHandler(kv.delete, (data, optional(data), flag), 2),
    "txn": CommandHandler(kv.txn, (each(compare), each(step), each(step), flag), 1),
    "lease_grant": CommandHandler(kv.grant_lease, (number, whole)),
    "lease_extend": CommandHandler(kv.extend_leases, (each(number), whole)),
    "lease_revoke": CommandHandler(kv.revoke_leases, (each(number), flag), 1),
    "compact": CommandHandler(kv.compact, (whole, flag), 1),
    "history": CommandHandler(kv.set_history, (number, number)),
    "auth": CommandHandler(auth.change, (text, table)),
    "lock": CommandHandler(locks.apply, (text, text, table)),
    "locksmith": CommandHandler(_locksmith, (_change_of_tree,)),
    "expire": CommandHandler(tree.expire),
    "v2_set": CommandHandler(tree.set_node, (text, data, optional(number), flag, flag), 1),
    "v2_create": CommandHandler(tree.create, (text, data, optional(number), flag, flag)),
    "v2_update": CommandHandler(tree.update, (text, optional(data), optional(number), flag)),
    "v2_cas": CommandHandler(tree.compare_and_swap, (text, data, optional(number), optional(data), number, flag)),
    "v2_delete": CommandHandler(tree.delete, (text, flag, flag)),
    "v2_cad": CommandHandler(tree.compare_and_delete, (text, optional(data), number)),
}


keep_old_names(globals())
