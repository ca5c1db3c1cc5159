"""Rewrites a command line into the form that click parses: global options first, and no aliases.

Only words that click would refuse are changed, so a valid command line keeps its meaning.
"""

from __future__ import annotations

from collections import deque

import click

from . import familiar

#: The name of the argument in which a command takes another program's command line.
_PROGRAM = "command"
#: This command takes options up to the program's name. In ``app run``, they might be meant for the image's entrypoint.
_EXEC = ("app", "exec")
#: The key in a context's ``meta`` that is set if one of those was changed. Without APP, it would be the program's.
HAS_MOVED_OPTIONS = f"{__name__}.has_moved_options"


def rewrite(root: click.Context, words: list[str]) -> list[str]:
    """Return the canonical form of a command line. Raise ``click.UsageError`` for a name that has an equivalent."""
    return _Reader(root, words).read()


def value_counts(command: click.Command) -> dict[str, int]:
    """Return how many values each option of a command takes, by each of its spellings."""
    return {
        spelling: 0 if option.is_flag or option.count else option.nargs
        for option in command.params
        if isinstance(option, click.Option)
        for spelling in (*option.opts, *option.secondary_opts)
    }


def values_after(word: str, counts: dict[str, int]) -> int:
    """Return how many of the following words belong to an option, such as ``--lines``, ``--lines=5`` or ``-fn``."""
    if word.startswith("--"):
        name, equals, _ = word.partition("=")
        return max(0, counts.get(name, 0) - bool(equals))
    for position, letter in enumerate(word[1:], 1):
        if count := counts.get(f"-{letter}", 0):
            has_attached_value = position < len(word) - 1
            return count - has_attached_value
    return 0


class _Reader:
    """Walks along the words, and down the tree of commands."""

    def __init__(self, root: click.Context, words: list[str]) -> None:
        self._context = root
        self._is_completing = root.resilient_parsing
        self._global_counts = {name: count for name, count in value_counts(root.command).items() if count}
        self._unread = deque(words)
        self._global_options: list[str] = []
        self._others: list[str] = []
        self._path: tuple[str, ...] = ()
        self._arguments = 0

    def read(self) -> list[str]:
        while self._unread and self._unread[0] != "--" and not self._has_reached_program():
            word = self._unread.popleft()
            command = self._context.command
            if word.startswith("-") and word != "-":
                self._read_option(word)
            elif not isinstance(command, click.Group):
                self._arguments += 1
                self._others.append(word)
            elif not self._descend(command, word):
                self._refuse_if_familiar("command", word)
                self._others.append(word)
                break
        return [*self._global_options, *self._others, *self._unread]

    def _has_reached_program(self) -> bool:
        names = [one.name for one in self._context.command.params if isinstance(one, click.Argument)]
        if _PROGRAM not in names:
            return False
        if self._path == _EXEC:
            return self._arguments > names.index(_PROGRAM)
        return self._arguments >= names.index(_PROGRAM)

    def _descend(self, group: click.Group, word: str) -> bool:
        """Continue with the command that a word names, and return whether there is one."""
        for name in familiar.command_names(self._path, word):
            if command := group.get_command(self._context, name):
                self._context = click.Context(command, self._context, name)
                self._path = (*self._path, name)
                self._others.append(name)
                return True
        return False

    def _read_option(self, word: str) -> None:
        name, equals, value = word.partition("=")
        counts = value_counts(self._context.command)
        is_shadowed = bool(self._path) and name in counts
        is_global = name in self._global_counts and not is_shadowed
        is_alias = name not in counts and familiar.option_name(self._path, name) in counts
        if self._path == _EXEC and self._arguments > 1 and (is_global or is_alias):
            self._context.meta[HAS_MOVED_OPTIONS] = True
        if is_global:
            self._read_global_option(word)
            return
        if name not in counts:
            alias = familiar.option_name(self._path, name)
            if alias in counts:
                word = f"{alias}{equals}{value}"
            else:
                self._refuse_if_familiar("option", name)
        values = self._take(values_after(word, counts))
        if equals or values:
            self._refuse_if_familiar("option", f"{name} {value if equals else values[0]}")
        self._others += [word, *values]

    def _read_global_option(self, word: str) -> None:
        count = values_after(word, self._global_counts)
        if count <= len(self._unread):
            self._global_options += [word, *self._take(count)]
        elif not self._is_completing:
            raise click.UsageError(f"Option '{word}' requires an argument.", self._context)

    def _take(self, count: int) -> list[str]:
        return [self._unread.popleft() for _ in range(min(count, len(self._unread)))]

    def _refuse_if_familiar(self, kind: str, word: str) -> None:
        advice = familiar.equivalent(self._path, word)
        if advice and not self._is_completing:
            raise click.UsageError(f"No such {kind} '{word}'. {advice}", self._context)
