"""Reads ``Keys=`` from the stored records of units and placements, as ranges in the form of etcd's roles.

The program ``etcd`` imports this module, and has no units. So the parser is imported only when it is needed.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple

from argosy_core.rules.records import MOUNTS_MARK
from argosy_core.rules.unit_identity import KeyRight
from argosy_core.store.auth import READ, WRITE, Grant
from argosy_core.store.store import prefix_end
lazy from argosy_core.rules.unitfile import instances, parser

#: Units whose files are remembered as the rights that they give.
UNITS_KEPT_MAX = 10_000
#: A record that lacks this text names no keys.
MARK = b"Keys"
#: An entry that may have a specifier, in its first line or in one that continues it.
_SPECIFIER = re.compile(r"Keys\s*=.*[%\\]")
#: The name under which a file is read if all of its instances have the same keys.
_ANY_INSTANCE = "any"


class Specifiers(NamedTuple):
    """What ``Keys=`` may use of a machine."""

    id: str
    name: str
    boot_id: str


#: Two machines, and with their names two instances, that have nothing in common.
_EXAMPLES = (Specifiers("0" * 32, "first", "0" * 32), Specifiers("1" * 32, "second", "1" * 32))


@lru_cache(UNITS_KEPT_MAX)
def specifiers_of(machine: str, record: bytes) -> Specifiers:
    """Return the specifiers of the machine with this id, from the record of the machine or of its lease."""
    about = json.loads(record)
    return Specifiers(machine, about.get("name", machine), about.get("boot_id", _EXAMPLES[0].boot_id))


@lru_cache(UNITS_KEPT_MAX)
def grants_of_placement(unit: str, placement: bytes, machine: Specifiers) -> tuple[Grant, ...]:
    """Return the ranges of a placed unit, with those of the previous run that it keeps."""
    record = json.loads(placement)
    runs = filter(None, (record, record.get("previous")))
    return _as_grants(right for run in runs for right in _rights(unit, run["content"], machine))


def grants_of_unit(unit: str, record: bytes) -> tuple[Grant, ...]:
    """Return the ranges that a unit has on every machine. For a template, they are those of every instance."""
    content = json.loads(record)["content"]
    first, second = (_rights(unit.replace("@.", f"@{one.name}."), content, one) for one in _EXAMPLES)
    return _as_grants(right for right in first if right in second)


def _rights(unit: str, content: str, machine: Specifiers) -> tuple[KeyRight, ...]:
    if _SPECIFIER.search(content) is None and instances.SECTION not in content:  # One reading serves all instances.
        template, at, _ = unit.partition("@")
        shared = f"{template}@{_ANY_INSTANCE}.{unit.rpartition('.')[2]}" if at else unit
        if rights := _parse(shared, content, _EXAMPLES[0]):
            return rights
    return _parse(unit, content, machine)


@lru_cache(UNITS_KEPT_MAX)
def _parse(unit: str, content: str, machine: Specifiers) -> tuple[KeyRight, ...]:
    try:
        spec, _ = parser.load(unit, content.removeprefix(MOUNTS_MARK), parser.MachineSpecifiers(*machine))
    except ValueError:  # Such a file does not run either.
        return ()
    return tuple(spec.keys)


def _as_grants(rights: Iterable[KeyRight]) -> tuple[Grant, ...]:
    found: list[Grant] = []
    for right in rights:
        what = READ + WRITE if right.may_write else READ
        prefix = right.prefix.encode()  # a * in it is a character like others
        found.append((what, prefix, prefix_end(prefix)))
        if right.key and not right.is_prefix:
            found.append((what, right.key.encode(), None))
    return tuple(found)
