"""Instances with drop-ins of their own, in the stored text of their template.

The section ``[X-Instance NAME]`` has the whole merged file of one instance, a JSON string for each line.
See docs/decisions/units.md#drop-ins-are-stored-with-their-template.

The section has the whole file because a drop-in can hide a shared one. Its lines are assignments rather than comments,
so that a host notices when an operator changes them.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import lru_cache

from . import syntax
from .dialect import Dialect

SECTION = "X-Instance "


def section(instance: str, text: str) -> str:
    """What is appended to a template's text to give an instance this file."""
    lines = (f"Line={json.dumps(line, ensure_ascii=False)}\n" for line in text.removesuffix("\n").split("\n"))
    return f"\n\n[{SECTION}{instance}]\n{''.join(lines)}"  # the empty line ends a continuation


def own_texts(text: str) -> Mapping[str, str]:
    """The files of the instances that have their own, by instance."""
    return _own_texts(text) if f"[{SECTION}" in text else {}


def line_of(setting: syntax.Setting) -> str | None:
    """The line of an instance's file that an assignment holds; None if it is any other assignment."""
    if not setting.section.startswith(SECTION) or setting.key != "Line" or not setting.value.startswith('"'):
        return None
    try:
        return str(json.loads(setting.value))
    except ValueError:
        return None


@lru_cache(16)  # all instances of a template ask in a row
def _own_texts(text: str) -> Mapping[str, str]:
    lines: dict[str, list[str]] = {}
    for setting in syntax.read("", text, Dialect.LEGACY).settings:  # as every version checks an operator's changes
        if (line := line_of(setting)) is not None:
            lines.setdefault(setting.section, []).append(f"{line}\n")
    return {name.removeprefix(SECTION): "".join(own) for name, own in lines.items()}
