"""The messages that operators may send to actors: how they are read from JSON, and how errors describe them."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping
from dataclasses import MISSING, fields

import msgspec

from actors.lock_manager import LockStatus
from actors.operator.command import Command
from actors.replica.messages import Status, TransferLeadership
from argosy_core.rules.records.sides import unit_of
from kernel.actor import Actor
from kernel.errors import BadRequest

type Message = Command | LockStatus | Status | TransferLeadership
#: The types of those messages, by the names that operators give as ``type``.
TYPES: dict[str, type[Message]] = {
    "Command": Command,
    "LockStatus": LockStatus,
    "Status": Status,
    "TransferLeadership": TransferLeadership,
}
_NAMES = {kind: name for name, kind in TYPES.items()}
#: What stands for the value of each field in a description.
_PLACEHOLDERS = {"verb": "TEXT", "args": "OBJECT", "group": "NAME", "to": "MACHINE"}
#: The messages that a unit's actor gets only through the store, from the ``argosy unit`` command of that name.
_OF_UNIT_COMMANDS = ("Start", "Stop", "Restart")


def describe(kinds: Iterable[type[Message]]) -> str:
    """Return the names of types, each with its fields."""
    return ", ".join(map(_with_fields, kinds))


def _with_fields(kind: type[Message]) -> str:
    named = ", ".join(
        f"{'' if field.default is MISSING else 'optional '}{field.name}: {_PLACEHOLDERS[field.name]}"
        for field in fields(kind)
    )
    return f"{_NAMES[kind]} ({named or 'no fields'})"


def read_message(path: str, body: Mapping[str, object]) -> Message:
    """Return the message that a JSON object describes for the actor at a path. Null stands for a field's default."""
    name = body.get("type")
    folder, _, local_name = path.partition("/")[2].partition("/")
    if name in _OF_UNIT_COMMANDS and folder == "units" and local_name:
        command = shlex.join(["argosy", "unit", str(name).lower(), unit_of(local_name)])
        raise BadRequest(f"{path} gets {name} only through the store, where no crash can lose it; run '{command}'")
    kind = TYPES.get(name) if isinstance(name, str) else None
    if kind is None:
        raise BadRequest(f'a message is {{"type": NAME, FIELD: VALUE, ...}} with one of: {describe(TYPES.values())}')
    given = {key: value for key, value in body.items() if key != "type" and value is not None}
    form = f"the message is {_with_fields(kind)}"
    if unknown := sorted(given.keys() - {field.name for field in fields(kind)}):
        raise BadRequest(f"{name} has no field {unknown[0]!r}; {form}")
    for field in fields(kind):
        if field.default is MISSING and field.name not in given:
            raise BadRequest(f"{name} needs the field {field.name!r}; {form}")
    try:
        message: Message = msgspec.convert(given, kind, builtin_types=(bytes,))
    except msgspec.ValidationError as error:
        field_name = str(error).rpartition("`$.")[2].rstrip("`")
        raise BadRequest(f"the field {field_name!r} of {name} has a value of the wrong type; {form}") from None
    return message


def check_receiver(path: str, receiver: type[Actor], message: Message) -> None:
    """Refuse a message that the actor at a path does not handle, and name those that it does."""
    if not receiver.takes(type(message)):
        taken = describe(kind for kind in TYPES.values() if receiver.takes(kind))
        remedy = f"it takes {taken or 'no message from the command line'}"
        raise BadRequest(f"{path} does not handle {_NAMES[type(message)]}; {remedy}")
