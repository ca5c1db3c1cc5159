"""Keeps an unchanged Compose service from restarting only because Argosy has learned one of its keys.  Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

from ..unitfile import dialect
from ..version import is_older
from .records import AppRecord, Change, Part
from .restart_with import as_submitted

_SINCE = "0.9.0"
#: The lines for ``start_interval`` and for ``required: false``.  Unlike one for ``serves_without``, which is always
#: the user's own change, the latter directly follows its dependency.
_LINES = re.compile(r"^HealthStartInterval=.*\n|^(StartAfter=(.*)\n)ServesWithout=\2\n", re.MULTILINE)


def kept_texts(texts: Mapping[str, str], live: Mapping[str, Part], record: AppRecord) -> dict[str, str]:
    """Return the live texts of the units that differ from them in nothing else. Their next change brings the key."""
    kept = {}
    for unit in texts.keys() & live.keys():
        stored = live[unit].content
        before, count = _LINES.subn(r"\1", dialect.unmarked(texts[unit]))
        if count and before == as_submitted(stored) and _may_have_ignored_it(record, unit):
            is_marked = dialect.dialect_of(stored) is dialect.Dialect.CURRENT
            kept[unit] = dialect.marked(before, like=stored) if is_marked else before
    return kept


def _may_have_ignored_it(record: AppRecord, unit: str) -> bool:
    """Return whether the live text of a unit may come from an earlier translation."""
    for release in reversed(record.releases):
        if not release.failure and release.changes.get(unit) in (Change.CREATE, Change.UPDATE):
            return release.reading is None or is_older(release.reading.version, _SINCE)
    return True
