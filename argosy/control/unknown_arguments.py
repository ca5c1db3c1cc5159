"""Refuses arguments that a command does not have, because a misspelled one would silently leave its default in effect.

A client that is newer than the host lists its mere hints in the argument ``ignorable``, by paths like ``files.hint``.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterator
from functools import cache

from msgspec import inspect

from actors.operator.arguments import Arguments
from actors.operator.command import Command
from kernel.errors import BadRequest

IGNORABLE = "ignorable"
_NAME_CHARS_MAX = 80

_type_of = cache(inspect.type_info)


def refuse_unknown(command: Command, declared: type[Arguments], version: str) -> None:
    """Raise :class:`BadRequest` for the first unknown argument, at any depth.  ``version`` is that of this host."""
    given = dict(command.args)
    ignorable = given.pop(IGNORABLE, None) or []
    if not isinstance(ignorable, list | tuple):
        raise BadRequest(f"{command.verb}: {IGNORABLE} must be a list of the names of arguments")
    for path, known in _unknown(_type_of(declared), given, ""):
        if path not in ignorable:
            shown = path[:_NAME_CHARS_MAX]
            similar = difflib.get_close_matches(shown.rpartition(".")[2], known, n=1)
            guess = f" (did you mean {similar[0]}?)" if similar else ""
            raise BadRequest(
                f"{command.verb} has no argument {shown!r}{guess}; in version {version} it accepts "
                f"{', '.join(known) or 'none'}. Nothing was changed"
            )


def _unknown(declared: inspect.Type, value: object, prefix: str) -> Iterator[tuple[str, Collection[str]]]:
    """Yield the path of each unknown field in a value, with the names that are known in its place."""
    match declared, value:
        case inspect.Metadata(), _:
            yield from _unknown(declared.type, value, prefix)
        case inspect.UnionType(), _:
            for member in declared.types:
                if not isinstance(member, inspect.StructType) or _has_tag(member, value):
                    yield from _unknown(member, value, prefix)
        case inspect.StructType(), dict():
            fields = {field.encode_name: field.type for field in declared.fields}
            for name, inner in value.items():
                if name in fields:
                    yield from _unknown(fields[name], inner, f"{prefix}{name}.")
                elif inner is not None and name != declared.tag_field:
                    yield f"{prefix}{name}", sorted(fields)
        case inspect.DictType(), dict():
            for inner in value.values():
                yield from _unknown(declared.value_type, inner, prefix)
        case inspect.CollectionType(), list() | tuple() if not isinstance(declared.item_type, inspect.StrType):
            for inner in value:
                yield from _unknown(declared.item_type, inner, prefix)


def _has_tag(member: inspect.StructType, value: object) -> bool:
    """Return whether a value is meant as this member of a union."""
    return member.tag_field is None or (isinstance(value, dict) and value.get(member.tag_field) == member.tag)
