"""Volumes that have disappeared from their machine: the port that notices it, and what the machine reports.

The engine and systemd create a missing volume anew, so its units would start without their data, and without an error.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

#: The summary of a machine's problem, which the names of the volumes follow.
PROBLEM = "volume missing"
#: The characters that the names may take in a problem.  Further volumes are named once those are dealt with.
_NAMES_CHARS_MAX = 450


class Presence(Protocol):
    """Remembers on the disk which volumes this machine has had."""

    def look(
        self,
        recorded: Mapping[str, int] | None,
        before_start: Iterable[str],
        done: Callable[[set[str] | None, BaseException | None], None],
    ) -> None:
        """Find the volumes that were here and are gone; ``done(volumes, error)`` is called on the event loop.

        ``recorded``: this machine's volumes, each with the revision that created its record; a new record stands for a
        new volume.  None while the store is out of reach.  It is an error if the engine cannot tell about one
        of ``before_start``.
        """


def problem(volumes: Iterable[str]) -> str:
    """What a machine reports; empty without volumes."""
    names = ""
    for volume in sorted(volumes):
        if not names or len(names) + len(volume) < _NAMES_CHARS_MAX:
            names += f", {volume}" if names else volume
    return f"{PROBLEM}: {names}" if names else ""


def missing_in(problems: Iterable[str]) -> list[str]:
    """The volumes that a machine's problems name."""
    prefix = f"{PROBLEM}: "
    return [volume for text in problems if text.startswith(prefix) for volume in text[len(prefix) :].split(", ")]


def remedy(volume: str) -> str:
    """The two ways out."""
    return (
        f"'argosy volume restore {volume}' brings a backup back, and 'argosy volume forget {volume}' accepts the loss"
    )
