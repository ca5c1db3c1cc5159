"""A verb ties the name of a command to the type of its arguments, so that the type checker can verify callers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, ParamSpec, TypeVar, cast

import msgspec

from kernel.errors import BadRequest

from .arguments import Arguments
from .command import Command

P = ParamSpec("P")
A = TypeVar("A", bound=Arguments)
#: Every release begins the error for an unknown verb with this text, and clients of every release look for it.
_UNKNOWN = "no command is called"


def unknown_verb(name: str, version: str) -> BadRequest:
    """The error with which a host of this version answers a verb that it does not have."""
    return BadRequest(f"{_UNKNOWN} {name!r}; this host has version {version}")


def is_unknown_verb(error: BaseException) -> bool:
    """Whether a command has failed because the host is too old for it."""
    return str(error).startswith(_UNKNOWN)


class Verb(Generic[P, A]):
    """Makes the commands of one name.  It takes the same parameters as the class of its arguments.

    >>> from actors.operator.verbs import kv
    >>> kv.GET(key="/config/db")
    Command(verb='kv.get', args={'key': '/config/db'})
    """

    __slots__ = ("arguments", "name")

    def __init__(self, name: str, arguments: Callable[P, A]) -> None:
        self.name = name
        self.arguments = cast("type[A]", arguments)  # declared as a callable only to capture its parameters

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Command:
        """A command with exactly the given arguments: the host supplies its own defaults, and validates."""
        given = dict(zip(self.arguments.__struct_fields__[: len(args)], args, strict=True), **kwargs)
        return Command(self.name, msgspec.to_builtins(given, builtin_types=(bytes,)))

    def of(self, arguments: A) -> Command:
        """A command with those fields of ``arguments`` that differ from their defaults."""
        return Command(self.name, msgspec.to_builtins(arguments, builtin_types=(bytes,)))
