"""What is learnt about backups after they were saved, and how far the repository has been checked.  Pure.

``restic tag`` needs the repository to itself, and fails in an append-only one.  So such facts are the tags of a small
snapshot of their own, a note.

restic also saves a snapshot that lacks files.  So a snapshot of files has :data:`AWAITS_PROOF_TAG`, and is *unproved*
until a note says that it is proved or incomplete, or an application's manifest names it.  Snapshots without that tag
need no proof: those of streams, which restic saves whole or not at all, and those of earlier versions.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import NamedTuple

from msgspec.structs import replace

from kernel.ports.backups import DAMAGED, UNCHECKED_PIPE, UNPROVED, Snapshot

from .catalog import named_parts

#: In the place of a volume's name; no volume can have it.
NOTE = ":note"
#: The tag of a snapshot that counts only once its success is recorded.
AWAITS_PROOF_TAG = "argosy-awaits-proof"
#: The tag of a dump whose success cannot be known.
UNCHECKED_PIPE_TAG = "argosy-unchecked-pipe"
#: The most parts into which restic divides a repository for a check.
PARTS = 256
#: Seconds between two checks of a large repository; less than a day, so that each daily backup makes one.
CHECK_INTERVAL_S = 20 * 3600.0
_FACT = re.compile(r"argosy-fact=(\w+):(\w+)")
_CHECKED = re.compile(r"argosy-checked=(\d{1,3})\+(\d{1,3}):(begun|done|failed|damaged|small)")


class Fact(StrEnum):
    """What a note says about a snapshot.  A later note replaces what an earlier one says about damage."""

    PROVED = "proved"  # restic has read all files
    INCOMPLETE = "incomplete"  # some files could not be read
    SAFE = "safe"  # live files were read, but none changed meanwhile
    DAMAGED = "damaged"
    WHOLE = "whole"
    HELD = "held"  # see holds.py


def fact_tags(snapshots: Iterable[Snapshot], fact: Fact) -> list[str]:
    """The tags of a note that says the same about these snapshots."""
    return [f"argosy-fact={_key(one)}:{fact}" for one in snapshots]


def _key(snapshot: Snapshot) -> str:
    """What identifies a snapshot even after ``restic copy`` or ``restic tag``, which change ids."""
    identity = (snapshot.volume, snapshot.series, snapshot.dump, snapshot.run, round(snapshot.time, 3))
    return hashlib.sha256(repr(identity).encode()).hexdigest()[:16]


def _facts(note: Snapshot) -> list[tuple[str, str]]:
    return [(found[1], found[2]) for tag in note.tags if (found := _FACT.fullmatch(tag))]


def applied(snapshots: Sequence[Snapshot]) -> list[Snapshot]:
    """Snapshots, the newest last, with what the notes among them say."""
    facts: dict[str, set[str]] = {}
    for key, fact in (pair for one in snapshots if one.volume == NOTE for pair in _facts(one)):
        facts[key] = facts.get(key, set()) - {Fact.DAMAGED if fact == Fact.WHOLE else ""} | {fact}
    for part in named_parts(snapshots):
        facts.setdefault(_key(part), set()).add(Fact.PROVED)
    return [_with_facts(one, facts.get(_key(one), set())) for one in snapshots]


def _with_facts(snapshot: Snapshot, facts: set[str]) -> Snapshot:
    is_complete = snapshot.is_complete and Fact.INCOMPLETE not in facts
    unsafe = "" if Fact.SAFE in facts else UNCHECKED_PIPE if UNCHECKED_PIPE_TAG in snapshot.tags else snapshot.unsafe
    if is_complete and AWAITS_PROOF_TAG in snapshot.tags and Fact.PROVED not in facts:
        is_complete = False
        unsafe = UNPROVED
    return replace(snapshot, unsafe=DAMAGED if Fact.DAMAGED in facts else unsafe, is_complete=is_complete)


def obsolete(remaining: Sequence[Snapshot]) -> list[Snapshot]:
    """This cluster's notes that say nothing about the remaining snapshots, and are not those of the latest check."""
    notes = [one for one in remaining if one.volume == NOTE]
    keys = set(map(_key, remaining))
    latest = [one for one in notes if _part_of(one)][-1:]
    return [one for one in notes if one.is_own and one not in latest and keys.isdisjoint(dict(_facts(one)))]


class Outcome(StrEnum):
    """How far the check of a part has come."""

    BEGUN = "begun"
    DONE = "done"
    FAILED = "failed"  # it could not be read, but no damage was found
    DAMAGED = "damaged"  # the next backup checks it again
    SMALL = "small"  # done, and the repository is small enough for a check after each backup


class Part(NamedTuple):
    """Consecutive 256ths of a repository; ``parts`` is a power of two, and divides ``first``."""

    first: int
    parts: int
    outcome: Outcome | None = None  # of its last check

    @property
    def subset(self) -> str:
        """The value of ``--read-data-subset``, with which restic selects packs by their first byte modulo a number.

        With the bits of the position reversed, a larger part is exactly the smaller ones that it spans.
        """
        total = PARTS // self.parts
        bits = f"{self.first // self.parts:b}".zfill(total.bit_length() - 1)
        return f"{int(bits[::-1], 2) + 1}/{total}"

    @property
    def tag(self) -> str:
        """The tag of the note of its check."""
        return f"argosy-checked={self.first}+{self.parts}:{self.outcome or Outcome.DONE}"


WHOLE = Part(0, PARTS)


def _part_of(note: Snapshot) -> Part | None:
    for found in filter(None, map(_CHECKED.fullmatch, note.tags)):
        if int(found[1]) < PARTS and int(found[2]).bit_count() == 1 and int(found[2]) <= PARTS:
            return Part(int(found[1]), int(found[2]), Outcome(found[3]))
    return None


def last_check(snapshots: Sequence[Snapshot], now: float) -> tuple[float, Part]:
    """When which part was checked last; without a check, as if all had been read a day ago."""
    checks = [(one.time, part) for one in snapshots if one.volume == NOTE and (part := _part_of(one))]
    checks = [check for check in checks if check[0] < now + CHECK_INTERVAL_S]  # a wrong clock must not end them
    return checks[-1] if checks else (now - 86400.0, WHOLE)


def due_part(snapshots: Sequence[Snapshot], days: int, now: float, is_urgent: bool = False) -> Part | None:
    """The part to check now, so that all is read within so many days; None if the last check is recent."""
    checked_at, last = last_check(snapshots, now)
    if last.outcome is Outcome.DAMAGED:
        return last
    if now - checked_at < CHECK_INTERVAL_S and not is_urgent and last.outcome is not Outcome.SMALL:
        return None
    parts = 1
    first = last.first if last.outcome is Outcome.BEGUN else (last.first + last.parts) % PARTS
    while parts < PARTS and parts / PARTS < (now - checked_at) / (days * 86400.0):
        parts *= 2
    return Part(first // parts * parts, parts)
