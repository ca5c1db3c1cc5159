"""Compares the legacy reading of a unit file with the current one, and chooses the text that is stored for it."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import fields, is_dataclass

import msgspec

from . import additions, instances, parser, syntax
from .dialect import Dialect, dialect_of, marked, unmarked
from .spec import ExecCommand, UnitSpec
from .syntax import Problem, UnitFileError
from .timers.timer import TimerSpec

#: The most characters of a value that a message shows.
_SHOWN_CHARS_MAX = 200
#: Fields of a spec whose values would not tell a user what changes.
_EXPLAINED = {
    "legacy_architecture": "%a: it is the machine's architecture, not always x86-64",
    "legacy_environment_files": "EnvironmentFile: the files are read exactly as systemd reads them",
    "has_own_environment": "Container: as in Podman, variables of [Service] replace ${NAME} and stay outside the "
    "container, and its environment files are taken literally",
    "has_full_scratch": "Container ReadOnly: /run, /tmp and /var/tmp allow execution and keep the image's files",
    "options": "Container: variables that only the machine knows are replaced at each start",
}


def to_store(unit: str, text: str, stored: str = "") -> str:
    """The text to store for a submitted file.  It is marked only if its two readings differ.

    ``stored`` is the unit's text so far.  Raises :class:`UnitFileError` if the file is invalid.
    """
    text = unmarked(text)
    try:
        current = parser.load_as(unit, text, Dialect.CURRENT)
    except UnitFileError:
        if parser.needs_legacy(unit, text):
            return text
        raise
    if ("%a" in text or "%v" in text) and parser.needs_legacy(unit, text):
        return text
    if stored == marked(text) or instances.own_texts(text):
        return marked(text)
    try:
        return marked(text) if any(_differences("", _legacy_spec(unit, text), current)) else text
    except UnitFileError:
        return marked(text)


def changes(unit: str, stored: str, new: str) -> list[str]:
    """What a stored file would come to mean in the dialect of the text that replaces it, one line for each setting."""
    if dialect_of(stored) is dialect_of(new):
        return []
    for text in (stored, new):  # the stored file may be invalid in the other dialect
        try:
            before, after = (parser.load_as(unit, text, dialect_of(side)) for side in (stored, new))
        except UnitFileError:
            continue
        return list(_differences("", before, after))
    return []


def _legacy_spec(unit: str, text: str) -> UnitSpec | TimerSpec:
    """What 0.2.0 makes of a file; raises :class:`UnitFileError` if it refuses the file."""
    spec = parser.load_as(unit, text, Dialect.LEGACY)
    if new := additions.first(unit, syntax.read(unit, unmarked(text), Dialect.LEGACY).settings):
        raise UnitFileError([Problem(unit, new.line, new.key, "this key or value needs Argosy 0.3.0")])
    return spec


def _differences(path: str, old: object, new: object) -> Iterator[str]:
    """The settings that differ between two specs, or between two of their parts."""
    if old == new:
        return
    names = _field_names(old) if type(old) is type(new) and not isinstance(old, ExecCommand) else ()
    for name in names:
        before = getattr(old, name)
        after = getattr(new, name)
        if name in _EXPLAINED and before != after:
            yield _EXPLAINED[name]
        else:
            yield from _differences(f"{path} {name.title().replace('_', '')}".lstrip(), before, after)
    if names:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for key in old | new:
            yield from _differences(f"{path} {key}", old.get(key), new.get(key))
    elif _shown(old) == _shown(new) and (prefixes := _prefixes(old) ^ _prefixes(new)):
        yield from (f"{path}: the prefix {prefix} applies as in systemd" for prefix in sorted(prefixes))
    elif (shown := _shown(old)) == _shown(new):  # commands that differ only in how they are expanded
        yield f"{path}: variables in {_cut(shown)} are replaced as in systemd"
    else:
        yield f"{path}: {_cut(shown)} becomes {_cut(_shown(new))}"


def _prefixes(value: object) -> set[str]:
    """The prefixes for privileges in a list of commands."""
    listed = value if isinstance(value, list) else []
    return {command.prefix for command in listed if isinstance(command, ExecCommand) and command.prefix}


def _field_names(value: object) -> Sequence[str]:
    if isinstance(value, msgspec.Struct):
        return value.__struct_fields__
    return [field.name for field in fields(value)] if is_dataclass(value) else ()


def _shown(value: object) -> str:
    if isinstance(value, ExecCommand):
        return shlex.join(value.words)
    if isinstance(value, list) and value and isinstance(value[0], ExecCommand):
        return " ; ".join(map(_shown, value))
    return "nothing" if value is None else repr(value)


def _cut(text: str) -> str:
    return text if len(text) <= _SHOWN_CHARS_MAX else f"{text[:_SHOWN_CHARS_MAX]}..."
