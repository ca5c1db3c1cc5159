"""Finds the features that a command needs, from the arguments that declare their first version."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import get_args

from msgspec import Struct, structs

from actors.operator.command import Command
from actors.operator.verb import Query, arguments_of
from argosy_core.rules.version import UNNAMED, Feature, Scope, Since, is_older, refusal

_fields_of = cache(structs.fields)


class MachineVersion(Struct, frozen=True):
    """The part of a row of ``machine.list`` that decides which features are on."""

    name: str
    role: str = ""
    argosy: str = UNNAMED


#: The verb is named here, because importing its module would slow every command down.
MACHINE_VERSIONS = Query(Command("machine.list", {}), list[MachineVersion])


def needs_of(command: Command) -> list[Feature]:
    """Return the features of the arguments that a command gives, including those in nested structs."""
    declared = arguments_of(command.verb)
    return list(_needs(declared, command.args)) if declared is not None and command.args else []


def _needs(declared: type[Struct], given: Mapping[str, object]) -> Iterator[Feature]:
    for field in _fields_of(declared):
        value = given.get(field.encode_name)
        # An older host does the right thing by ignoring a switch that is off, or an empty value.
        if value is False or value in (None, field.default, "", (), [], {}):
            continue
        for part in (field.type, *get_args(field.type)):
            if isinstance(part, Since):
                yield part.feature
            elif isinstance(value, dict) and isinstance(part, type) and issubclass(part, Struct):
                yield from _needs(part, value)


def why_off(features: Iterable[Feature], machines: list[MachineVersion]) -> str:
    """Return the refusal for the first feature that is off, or an empty string.

    Only a host knows which machines a command concerns, so agents count only for features that need every machine.
    """
    for feature in features:
        needed = (machine for machine in machines if feature.scope is Scope.ALL or machine.role != "agent")
        older = [machine.name for machine in needed if is_older(machine.argosy, feature)]
        if older:
            return refusal(feature, older)
    return ""
