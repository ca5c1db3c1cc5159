"""Decides which notes of a plan are true, and which are new.  Pure.

A client writes most notes while it translates a project, but the host may then change the files: it replaces adopted
paths with volumes, closes ports, and seals clones.  Such a note names the *fact* that it assumes, and the host lists
the facts of the final files.

A release stores a digest of each of its client's notes, so that any other client can tell which ones are new.
"""

from __future__ import annotations

import hashlib
import posixpath
import re
from collections.abc import Collection, Iterable

from .project import Note
from .records import NOTE_DIGESTS_CHARS_MAX

#: The fact that a release publishes a port on a machine.
PUBLISHES_PORTS = "ports"
#: The fact that a release has a route.
HAS_ROUTES = "routes"
#: The fact that a release is a clone's.
_IS_SEALED = "sealed"
#: A host path, as the translation of a Compose file writes it.
_HOST_PATH = re.compile(r"^Volume=(/[^:\n]*):", re.MULTILINE)


def mounts_path(path: str) -> str:
    """Return the fact that a release mounts this path of a machine."""
    return f"path {posixpath.normpath(path)}"


def facts_of(texts: Iterable[str]) -> list[str]:
    """Return the facts of a release's final unit files."""
    facts = set[str]()
    for text in texts:
        facts.update(mounts_path(path.replace("%%", "%").replace("$$", "$")) for path in _HOST_PATH.findall(text))
        if "\nPublishPort=" in text:
            facts.add(PUBLISHES_PORTS)
        if "\nRoute=" in text:
            facts.add(HAS_ROUTES)
        if "\nSealed=yes" in text:
            facts.add(_IS_SEALED)
    return sorted(facts)


def true_notes(notes: Iterable[Note], facts: Collection[str] | None) -> list[Note]:
    """Return the notes whose premises hold, or all of them if the facts are unknown."""
    if facts is None:
        return list(notes)
    possible = (note for note in notes if not (note.is_void_in_clone and _IS_SEALED in facts))
    return [note for note in possible if not note.premise or note.premise in facts]


def digest_of(note: Note) -> str:
    """Return what identifies a note among those of one application."""
    return hashlib.sha256((note.topic or note.line).encode(errors="replace")).hexdigest()[:8]


def digests_of(notes: Iterable[Note]) -> str:
    """Return what a release stores of its notes.  Warnings are always shown, so they need no digest."""
    return " ".join(dict.fromkeys(digest_of(note) for note in notes if not note.is_warning))[:NOTE_DIGESTS_CHARS_MAX]


def parse_note(line: str) -> Note:
    """Return the note in a line of a host's plan.  Any line that is not marked as a note is a warning."""
    if line.startswith("note: "):
        return Note("", line.removeprefix("note: "))
    return Note("", line.removeprefix("warning: "), is_warning=True)


def merged(notes: Iterable[Note]) -> list[Note]:
    """Return a single note for all the services that have the same one.  Warnings are not merged."""
    subjects: dict[Note, dict[str, None]] = {}
    for note in notes:
        shared = note if note.is_warning else Note("", note.text)
        subjects.setdefault(shared, {})[note.subject] = None
    return [Note(", ".join(filter(None, names)), note.text, note.is_warning) for note, names in subjects.items()]
