"""Finds keys of etcd's v2 API in a data directory.  They are in its snapshots and its log, and not in its database."""

from __future__ import annotations

import json
from pathlib import Path

from .bolt import DamagedError
from .fields import Fields
from .log import entries_after

#: etcd keeps the keys of clients below this directory of its v2 store.
_KEYS = "1"
#: A request that sets a key has one of these methods, and then its path; other entries are not parsed.
_METHODS = (b"\x12\x03PUT\x1a", b"\x12\x04POST\x1a")


def some_v2_key(member: Path, segments: list[Path]) -> str:
    """A key that the last snapshot has, or that was set since; empty if there is none.

    Raises ``OSError`` and :class:`DamagedError`.
    """
    index = 0
    if snapshots := sorted((member / "snap").glob("*-*.snap")):
        index, names = _read_snapshot(snapshots[-1])
        if names:
            return f"/{min(names)}"
    prefix = f"/{_KEYS}/".encode()
    for entry in entries_after(segments, index):
        if any(method in entry for method in _METHODS):
            request = Fields(entry, "a request")
            if request.data(2) in (b"PUT", b"POST") and request.data(3).startswith(prefix):
                return "/" + request.data(3).removeprefix(prefix).decode(errors="replace")
    return ""


def _read_snapshot(path: Path) -> tuple[int, list[str]]:
    """Its index, and the names in the root directory of the keys."""
    snapshot = Fields(Fields(path.read_bytes(), path.name).data(2), path.name)
    try:
        folders = json.loads(snapshot.data(1))["Root"]["Children"]
        names = list(map(str, folders.get(_KEYS, {}).get("Children") or ()))
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        raise DamagedError(f"{path.name} is damaged") from None
    return Fields(snapshot.data(2), path.name).integer(2), names
