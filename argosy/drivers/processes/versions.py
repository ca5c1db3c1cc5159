"""Compares the kernel's version with the expressions of ConditionKernelVersion= (systemd.unit(5)).  Pure."""

from __future__ import annotations

import fnmatch
import operator
import re
import shlex
from collections.abc import Callable
from typing import Any

#: Operators on the order of two versions.
_ORDERS: dict[str, Callable[[Any, Any], bool]] = {
    "<=": operator.le,
    ">=": operator.ge,
    "==": operator.eq,
    "<>": operator.ne,
    "!=": operator.ne,
    "<": operator.lt,
    ">": operator.gt,
    "=": operator.eq,
}
#: Operators on the text of a version.
_TEXTS: dict[str, Callable[[str, str], bool]] = {
    "$=": fnmatch.fnmatchcase,
    "!$=": lambda version, pattern: not fnmatch.fnmatchcase(version, pattern),
    "=": operator.eq,
    "!=": operator.ne,
}
_EXPRESSION = re.compile(r"(!?\$=|[<>=!]=|<>|[<>=])?\s*(.*)", re.S)
#: The ranks of what is no letter or digit; the empty string is the end (UAPI's version format specification).
_RANKS = {"~": 0, "": 1, "-": 2, "^": 3, ".": 4}


def matches(version: str, expressions: str) -> bool:
    """Whether a version satisfies every expression; raises ``ValueError``."""
    words = iter(shlex.split(expressions))
    for word in words:
        match = _EXPRESSION.fullmatch(word)
        assert match is not None
        sign = match[1] or "$="
        wanted = match[2] or next(words, "")
        if not (_TEXTS[sign](version, wanted) if sign in _TEXTS else _ORDERS[sign](_key(version), _key(wanted))):
            return False
    return True


def matches_legacy(version: str, expressions: str) -> bool:
    """As :func:`matches` in the legacy dialect: every operator compares the first three numbers."""
    for word in expressions.split():
        sign = next((sign for sign in ("<=", ">=", "!=", "<", ">", "=") if word.startswith(sign)), "")
        have, want = ([int(number) for number in re.findall(r"\d+", text)[:3]] for text in (version, word))
        if not (_ORDERS[sign](have, want) if sign else fnmatch.fnmatchcase(version, word)):
            return False
    return True


def _key(version: str) -> list[tuple[int, int, str]]:
    """What versions are sorted by: separators come before letters, and letters before numbers."""
    parts = [*re.findall(r"[0-9]+|[A-Za-z]+|[~^.-]", version), ""]
    return [(6, int(part), "") if part.isdigit() else (_RANKS.get(part, 5), 0, part) for part in parts]
