"""Reads the value of ``Update=``."""

from __future__ import annotations

import re
from typing import Any

from ...records import RolloutPolicy
from .. import syntax

#: The maximum number of targets that are changed at once.
PARALLEL_MAX = 1_000
_ORDERS = ("stop-first", "start-first")
_ON_FAILURE = ("rollback", "pause", "continue")
ACCEPTED = (
    "parallel N, order stop-first|start-first, canary N, monitor TIME, deadline TIME, "
    "on-failure rollback|pause|continue"
)


def policy(text: str) -> RolloutPolicy:
    """Parse the value of ``Update=``, such as ``parallel 2, order start-first``.

    Raise ``ValueError`` if it is invalid.
    """
    values: dict[str, Any] = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        match = re.fullmatch(r"([a-z-]+)\s+(.+)", part)
        word, value = match.groups() if match else (part, "")
        key = word.replace("-", "_")
        if key not in RolloutPolicy.__struct_fields__ or not value:
            raise ValueError(f"{part!r} is not one of: {ACCEPTED}")
        if key in values:
            raise ValueError(f"{word} is given twice")
        values[key] = _parse_option(key, value)
    return RolloutPolicy(**values)


def _parse_option(key: str, value: str) -> Any:
    """Convert and validate the value of one option of ``Update=``."""
    if key in ("parallel", "canary"):
        lowest = 1 if key == "parallel" else 0
        if not value.isdigit() or not lowest <= int(value) <= PARALLEL_MAX:
            raise ValueError(f"{key} {value}: a number from {lowest} to {PARALLEL_MAX}")
        return int(value)
    if key in ("monitor", "deadline"):
        seconds = syntax.duration(value)
        if seconds == syntax.INFINITY or (key == "deadline" and not seconds):
            raise ValueError(f"{key} {value}: expected a finite time span")
        return seconds
    accepted = _ORDERS if key == "order" else _ON_FAILURE
    if value not in accepted:
        raise ValueError(f"{key.replace('_', '-')} {value}: one of {', '.join(accepted)}")
    return value
