"""What the systems in a machine's slots contain, as far as that decides which data they can use."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Programs:
    """The version of Argosy, and the major versions of other programs. Each is empty or 0 if a system lacks it."""

    argosy: str = ""
    ceph: int = 0
    docker: int = 0


@dataclass(frozen=True, slots=True)
class SlotComparison:
    """The running system, and the one in the other slot."""

    running: Programs
    other: Programs
    #: Some of the users' files that only the running system shows.
    hidden_files: tuple[str, ...] = ()
