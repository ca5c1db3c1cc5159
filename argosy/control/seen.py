"""Ties a confirmed command to what its user has seen, so that it is refused if that has changed.

A client lists the views that it has shown in the argument ``seen``, which every command accepts. The host executes
them again, with the caller's role (docs/decisions/command-line.md#a-confirmation-names-what-was-shown).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct

from actors.operator.command import Command
from argosy_core.rules.version import CHECKS_SEEN
from kernel.errors import BadRequest, Failed

from .first_versions import MACHINE_VERSIONS, why_off

SEEN = "seen"
#: The most views that one command names.
VIEWS_MAX = 4
_VALUE_CHARS_MAX = 120


class Seen(Struct, frozen=True):
    """A view, and the facts in its answer that somebody has agreed to.

    Of the answer and of the rows in its lists, ``facts`` has only the fields that matter. Other values count whole.
    Among ``warnings``, only new ones count.
    """

    verb: str
    arguments: dict[str, Any]
    facts: Any
    #: Only those rows count whose fields match these shell patterns.
    among: dict[str, str] = {}

    @classmethod
    def of(cls, view: Command, facts: object, **among: str) -> Seen:
        """Return the facts of a view, which may contain records."""
        return cls(view.verb, view.args, _plain(facts), among)

    @property
    def view(self) -> Command:
        """The command that shows the facts."""
        return Command(self.verb, self.arguments)

    def require(self, answer: object) -> None:
        """Raise :class:`Failed` unless a new answer of the view still has the facts."""
        for difference in self._differences(self.verb, self.facts, answer):
            raise Failed(f"what you were shown is out of date ({difference}); nothing was done, so look again")

    def _differences(self, place: str, shown: Any, found: Any) -> Iterator[str]:
        if isinstance(shown, dict) and isinstance(found, dict):
            for name, value in shown.items():
                if name == "warnings" and isinstance(value, list | tuple):
                    yield from (f"new warning: {text}" for text in found.get(name) or () if text not in value)
                elif isinstance(value, list | tuple):
                    yield from self._differences(name, value, found.get(name) or [])
                elif (value or found.get(name)) and _plain(value) != _plain(found.get(name)):  # Defaults may be absent.
                    yield _changed(name, value, found.get(name))
        elif isinstance(shown, list | tuple) and isinstance(found, list | tuple):
            rows = [row for row in found if self._counts(row)]
            if len(rows) != len(shown):
                yield f"{place}: had {len(shown)}, has {len(rows)}"
            for old, new in zip(shown, rows, strict=False):
                yield from self._differences(place, old, new)
        elif shown != found:
            yield _changed(place, shown, found)

    def _counts(self, row: object) -> bool:
        return not isinstance(row, dict) or all(
            fnmatchcase(str(row.get(name)), pattern) for name, pattern in self.among.items()
        )


def picked(record: object, *fields: str) -> dict[str, object]:
    """Return some fields of a record, as facts."""
    return {name: getattr(record, name) for name in fields}


def split(command: Command) -> tuple[Command, list[Seen]]:
    """Return a command without what it names as seen, and that; raises :class:`BadRequest`."""
    if SEEN not in command.args:
        return command, []
    args = dict(command.args)
    try:
        seen = msgspec.convert(args.pop(SEEN) or [], Annotated[list[Seen], Meta(max_length=VIEWS_MAX)])
    except msgspec.ValidationError as error:
        raise BadRequest(f"{command.verb}: {SEEN} must list at most {VIEWS_MAX} views: {error}") from None
    if any(SEEN in one.arguments for one in seen):
        raise BadRequest(f"{command.verb}: a view in {SEEN} cannot name further views")
    return Command(command.verb, args), seen


def confirmed(command: Command, seen: Sequence[Seen], ask: Callable[[Command], Any]) -> Command:
    """Return a command that names what was seen, for a client to send at once.

    Older hosts ignore that, so while the cluster has some, the client first compares the views itself, with ``ask``.
    """
    if why_off([CHECKS_SEEN], MACHINE_VERSIONS.read(ask(MACHINE_VERSIONS.command))):
        for one in seen:
            one.require(ask(one.view))
    return Command(command.verb, {**command.args, SEEN: _plain(seen)})


def _plain(value: object) -> Any:
    """Convert a value to what arrives over a connection, which has lists in place of tuples."""
    value = msgspec.to_builtins(value, builtin_types=(bytes,))
    if isinstance(value, Mapping):
        return {key: _plain(one) for key, one in value.items()}
    return [_plain(one) for one in value] if isinstance(value, list | tuple) else value


def _changed(place: str, shown: object, found: object) -> str:
    old, new = (str(value or "none")[:_VALUE_CHARS_MAX] for value in (shown, found))
    return f"{place}: was {old}, is {new}"
