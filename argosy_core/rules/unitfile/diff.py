"""Shows how two versions of a unit file differ."""

from __future__ import annotations

import difflib

#: The most lines of a version that are aligned with the other one, which takes quadratic time or more.
ALIGNED_LINES_MAX = 500


def lines(stored: str, new: str) -> list[str]:
    """A unified diff; of long files, the lines that only one of them has."""
    before = stored.splitlines()
    after = new.splitlines()
    if max(len(before), len(after)) <= ALIGNED_LINES_MAX:
        return list(difflib.unified_diff(before, after, "stored", "new", lineterm="", n=1))
    if before == after:
        return []
    shared = set(before) & set(after)
    changed = [f"{sign}{line}" for sign, side in (("-", before), ("+", after)) for line in side if line not in shared]
    return ["--- stored", "+++ new", *(changed or ["@@ lines are moved or repeated @@"])]
