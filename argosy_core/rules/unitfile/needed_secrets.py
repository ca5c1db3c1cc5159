"""Tells which secrets a unit needs for its next start.

Callers ask about every unit of a fleet, so a file is parsed only if a search of its text leaves a doubt.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from . import parser, secrets
from .draft import MachineSpecifiers

_SETTING = re.compile(r"Secret(?:Version)?\s*=\s*([^,\n]*)")
_PLAIN_NAME = re.compile(r"[\w.@-]+")


def mentioned(unit: str, text: str, machine: MachineSpecifiers) -> list[str]:
    """Return stored names among which are all that the unit needs.  Others may come from comments, for example."""
    names: list[str] = _SETTING.findall(text)
    if all(map(_PLAIN_NAME.fullmatch, names)):
        return names
    return needed(unit, text, machine)


def needed(unit: str, text: str, machine: MachineSpecifiers) -> list[str]:
    """Return the stored names of the secrets, or of their pinned versions, without which the unit does not start."""
    if "Secret" not in text:
        return []
    try:
        spec = parser.load_shared(unit, text, machine)
    except ValueError:  # It is not a service, or another version has accepted it.
        return []
    return [name for name in parser.secret_names(spec) if not secrets.is_login(name)]


def missing(unit: str, text: str, machine: MachineSpecifiers, is_stored: Callable[[str], bool]) -> list[str]:
    """Return the secrets that the unit needs and that are not stored, by the names that users know."""
    if all(map(is_stored, mentioned(unit, text, machine))):
        return []
    return [secrets.secret_of(name) for name in needed(unit, text, machine) if not is_stored(name)]
