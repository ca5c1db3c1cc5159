"""Applies entries to a snapshot, and writes the result as a snapshot: ``python replayed.py SNAPSHOT ENTRIES OUT``.

A program of its own, because ``PYTHONPATH`` says which earlier release does it.
"""

from __future__ import annotations

import sys
from pathlib import Path

from brain import auth, kv, snapshot, tree  # noqa: F401 - in version 0.1 they register their commands
from brain.codec import decode, decode_own


def main(source: Path, entries: Path, out: Path) -> None:
    meta, store = snapshot.load(source.name, source.read_bytes())
    for entry in decode(entries.read_bytes()):
        store.apply(0, decode_own(entry)[2:])
    out.write_bytes(snapshot.dump(meta, store))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
