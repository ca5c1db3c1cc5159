"""Commands that tell callers what they may do, so that a page offers only that."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from actors.operator.arguments import FilesArguments
from actors.operator.command import Command
from actors.operator.verbs.access import Caller, CheckArguments, WhoamiArguments
from argosy_core.rules.records import Role
from argosy_core.rules.unitfile import names
from kernel.errors import ArgosyError, BadRequest

from ... import rights
from ...call import Call, Definition, Right

#: The most commands in one ``access.check``.
CHECKS_MAX = 50
#: The rights that each role has for at least some units.
_RIGHTS = {
    Role.ADMINISTRATOR: set(Right),
    Role.OPERATOR: set(Right) - {Right.ADMINISTER},
    Role.READER: {Right.LOOK, Right.READ},
}


def whoami(table: Mapping[str, Definition[Any]], call: Call, args: WhoamiArguments) -> Caller:
    """The caller's name and access, and those of the given verbs that the role may use on anything."""
    access = call.access
    verbs = [verb for verb in args.verbs if verb in table and table[verb].right in _RIGHTS[access.role]]
    return Caller(call.caller, access.role, list(access.units), list(access.applications), verbs)


async def check(table: Mapping[str, Definition[Any]], call: Call, args: CheckArguments) -> list[str]:
    """For each command, why the caller's role forbids it; empty if it does not.  Nothing is executed or logged."""
    if len(args.commands) > CHECKS_MAX:
        raise BadRequest(f"checks_max: at most {CHECKS_MAX} commands, not {len(args.commands)}")
    if call.access.role is Role.OPERATOR:
        await call.fleet.wait_until_ready()
    refusals = []
    for asked in args.commands:
        refusals.append(refusal_of(table.get(asked.verb), call, Command(asked.verb, asked.arguments)))
        await call.actor.sleep(0)  # a range may name thousands of units
    return refusals


def refusal_of(definition: Definition[Any] | None, call: Call, command: Command) -> str:
    """Return why the caller's role forbids a command, or an empty string."""
    if definition is None:
        return f"this host has version {call.host.version}, which has no command {command.verb[:60]!r}"
    if issubclass(definition.arguments, FilesArguments):
        return f"{command.verb} takes files, which are checked only when it is executed"
    try:
        arguments = definition.read(command)
        fleet = call.fleet
        right = definition.required(arguments)
        rights.check(call.access, command.verb, right, arguments, fleet.stored_units, fleet.states_of)
    except (ArgosyError, names.NameError_) as error:
        return str(error)
    return ""
