"""Turns the arguments that name units into names: a name, a range, or the path of a unit file.

Only the client can tell whether a file exists, so paths never reach a host.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import click

from argosy_core.rules.unitfile import names, syntax
from kernel.util.text import TextError
from kernel.util.text_file import read_text

from ..session import USAGE, die


class NamedUnit(NamedTuple):
    """``name``: of a unit, or a range of names; ``file``: the path that was given, if the unit's own file is there."""

    name: str
    file: str = ""


def resolve(arguments: Iterable[str]) -> list[NamedUnit]:
    """The units that the arguments name; exits if one has a slash and is not the path of a unit file."""
    found: list[NamedUnit] = []
    try:
        for text in arguments:
            if "/" not in text:
                names.expand(text)  # refuses a miswritten range
                found.append(NamedUnit(text))
            else:
                found += map(_from_path, [text] if os.path.isfile(text) else names.expand(text))
    except names.NameError_ as error:
        die(str(error), USAGE)
    return found


def as_name(context: click.Context, _parameter: click.Parameter, text: str) -> str:
    """Click's callback for an argument that names one unit."""
    if context.resilient_parsing:  # a shell completes the line
        return text
    units = resolve([text])
    if len(units) > 1:
        die(f"{text!r} names {len(units)} units; this command takes one", USAGE)
    return units[0].name


def _from_path(path: str) -> NamedUnit:
    folder, name = os.path.split(path)
    if os.path.isfile(path):
        name = _of_file(path)
        if not name.endswith(names.FILE_SUFFIXES) and not _has_unit_syntax(path):
            die(f"{path} is not a unit file; give the name of a unit, or the path of its file", USAGE)
        return NamedUnit(names.parse_name(name).full, path)
    template = os.path.join(folder, f"{name.partition('@')[0]}@{Path(name).suffix}")
    is_instance = "@" in name and name.endswith(names.FILE_SUFFIXES) and os.path.isfile(template)  # as in fleetctl
    if not is_instance:
        die(f"unknown unit {path!r}: a name has no '/', and there is no such file; see 'argosy unit files'", USAGE)
    return NamedUnit(names.parse_name(name).full)


def _of_file(path: str) -> str:
    try:
        return names.of_file(os.path.basename(path))
    except names.NameError_ as error:
        die(f"{path}: {error}", USAGE)


def _has_unit_syntax(path: str) -> bool:
    try:
        parsed = syntax.read(path, read_text(path, syntax.FILE_BYTES_MAX))
    except TextError:
        return False
    return bool(parsed.settings) and not parsed.problems
