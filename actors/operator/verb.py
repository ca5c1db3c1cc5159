"""A verb ties the name of a command to the types of its arguments and answer, so that callers can be type-checked."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

import msgspec

from kernel.errors import BadRequest

from .arguments import Arguments
from .command import Command

#: Every release begins the error for an unknown verb with this text, and clients of every release look for it.
_UNKNOWN = "no command is called"
#: The class of the arguments of each verb that has been imported.
_ARGUMENTS: dict[str, type[Arguments]] = {}


def arguments_of(verb: str) -> type[Arguments] | None:
    """Return the class of a verb's arguments, or None if no imported module declares the verb."""
    return _ARGUMENTS.get(verb)


def unknown_verb(name: str, version: str) -> BadRequest:
    """The error with which a host of this version answers a verb that it does not have."""
    return BadRequest(f"{_UNKNOWN} {name!r}; this host has version {version}")


def is_unknown_verb(error: BaseException) -> bool:
    """Whether a command has failed because the host is too old for it."""
    return str(error).startswith(_UNKNOWN)


class Deferred[R]:
    """Decorates a function that imports the type of an answer, so that only the commands that read it load it."""

    def __init__(self, load: Callable[[], type[R]]) -> None:
        self.load = load


def optional[R](answer: type[R]) -> type[R | None]:
    """Return the type of an answer that may be None.  The type checker takes no union for a class."""
    return cast("type[R | None]", answer | None)


def either[R, S](one: type[R], other: type[S]) -> Deferred[R | S]:
    """Return the type of an answer that has one of two types. The type checker keeps a union only in this form."""
    return Deferred(lambda: cast("type[R | S]", one | other))


class Verb[**P, A: Arguments]:
    """Makes the commands of one name.  It takes the same parameters as the class of its arguments.

    >>> from actors.operator.verbs import kv
    >>> kv.GET(key="/config/db")
    Command(verb='kv.get', args={'key': '/config/db'})
    """

    __slots__ = ("arguments", "name")

    def __init__(self, name: str, arguments: Callable[P, A]) -> None:
        self.name = name
        self.arguments = cast("type[A]", arguments)  # declared as a callable only to capture its parameters
        _ARGUMENTS[name] = self.arguments

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Command:
        """A command with exactly the given arguments: the host supplies its own defaults, and validates."""
        given = dict(zip(self.arguments.__struct_fields__[: len(args)], args, strict=True), **kwargs)
        return Command(self.name, msgspec.to_builtins(given, builtin_types=(bytes,)))

    def of(self, arguments: A) -> Command:
        """A command with those fields of ``arguments`` that differ from their defaults."""
        return Command(self.name, msgspec.to_builtins(arguments, builtin_types=(bytes,)))

    def answering[R](self, answer: type[R] | Deferred[R]) -> TypedVerb[P, A, R]:
        """Return the same verb with the type of its answer."""
        return TypedVerb(self.name, cast("Callable[P, A]", self.arguments), answer)


class Query[R](msgspec.Struct, frozen=True):
    """A command, and the type of its answer."""

    command: Command
    answer: type[R]

    def read(self, data: object) -> R:
        """Convert a host's plain answer.  Keys that only a newer host knows are ignored."""
        return msgspec.convert(data, self.answer, builtin_types=(bytes,))


class TypedVerb[**P, A: Arguments, R](Verb[P, A]):
    """A verb whose answer has a type: ``session.fetch(verb.query(...))`` returns that type."""

    __slots__ = ("_answer",)

    def __init__(self, name: str, arguments: Callable[P, A], answer: type[R] | Deferred[R]) -> None:
        super().__init__(name, arguments)
        self._answer = answer

    @property
    def answer(self) -> type[R]:
        """The type of the answer."""
        return self._answer.load() if isinstance(self._answer, Deferred) else self._answer

    def read(self, data: object) -> R:
        """Convert the plain answer to a command that was made elsewhere, such as a step of a plan."""
        return Query(Command(self.name, {}), self.answer).read(data)

    def query(self, *args: P.args, **kwargs: P.kwargs) -> Query[R]:
        """Return the command that calling the verb makes, with the type of its answer."""
        return Query(self(*args, **kwargs), self.answer)

    def query_of(self, arguments: A) -> Query[R]:
        """Return the command that :meth:`of` makes, with the type of its answer."""
        return Query(self.of(arguments), self.answer)
