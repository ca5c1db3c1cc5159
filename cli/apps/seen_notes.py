"""Remembers the notes of each application's last deployment, so that a terminal shows only the new ones."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from contextlib import suppress

from ..provision.downloads import cache_folder


def without_seen(notes: Sequence[str], context: str, application: str) -> list[str]:
    """The warnings, the notes that the last deployment did not have, and a line for the rest."""
    path, seen = cache_folder() / "notes" / _digest(f"{context}\0{application}"), list[str]()
    with suppress(OSError, ValueError):
        seen = path.read_text().split()
    with suppress(OSError):  # then all notes are shown again
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        path.write_text("\n".join(map(_digest, notes)))
    shown = [note for note in notes if not note.startswith("note: ") or _digest(note) not in seen]
    if hidden := len(notes) - len(shown):
        shown.append(f"{hidden} {'note is' if hidden == 1 else 'notes are'} unchanged; --verbose shows all")
    return shown


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:32]
