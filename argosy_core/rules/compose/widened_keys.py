"""Finds the entries of ``x-argosy.keys`` that cover more than their author meant, because a variable is empty."""

from __future__ import annotations

import glob
import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase

#: A variable in Compose's syntax that contains no other one.
_VARIABLE = re.compile(r"\$\{[^${}]*\}|\$\w+")
#: These stand for a variable and for an escaped dollar sign. A valid entry has no control characters.
_GAP = "\0"
_DOLLAR = "\1"


def widenings(written: Sequence[str], resolved: Sequence[str]) -> Iterator[str]:
    """Yield a warning for each widened entry.  The arguments are those of :func:`widened_entries`."""
    for before, after in widened_entries(written, resolved):
        yield (
            f"an unset or empty variable has widened '{before}' to '{after}'; set the variable, "
            "and write it as ${NAME:?} to make it required"
        )


def widened_entries(written: Sequence[str], resolved: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield both forms of each widened entry, given the entries before and after Compose has replaced the variables.

    The lists are aligned at their ends, because a later file either adds to the entries or replaces them.
    """
    count = min(len(written), len(resolved))
    for before, after in zip(written[len(written) - count :], resolved[len(resolved) - count :], strict=True):
        pairs = zip(_with_gaps(before).split(","), after.split(","), strict=False)
        if any(_is_widened(pattern.split(), entry.split()) for pattern, entry in pairs):
            yield before, after


def _with_gaps(entry: str) -> str:
    """Return an entry with one gap for each run of variables."""
    text = entry.replace("$$", _DOLLAR)
    while _VARIABLE.search(text):
        text = _VARIABLE.sub(_GAP, text)
    return re.sub(f"{_GAP}+", _GAP, text).replace(_DOLLAR, "$")


def _is_widened(pattern: list[str], words: list[str]) -> bool:
    """Return whether the key ends with an empty variable, so that it covers the keys of all its values.

    An empty variable elsewhere gives another key, but not a wider one.
    """
    if len(pattern) < 2 or len(words) < 2:
        return False
    head, gap, tail = pattern[0].rpartition(_GAP)
    if not gap or tail not in ("", "/"):
        return False
    is_open = head[-1:] in ("", "/") or (words[2:] == ["prefix"] and not tail)
    return is_open and fnmatchcase(words[0], glob.escape(head + tail).replace(_GAP, "*"))
