"""Tells a machine that cannot reach the storage from a storage that serves nobody.

A machine whose requests go unanswered has a *doubt*.  Other machines then act as *witnesses*: they write to the
storage, and testify if that works.  See docs/decisions/failover.md#a-machine-without-engine-or-storage.  Pure.

If a testimony is newer than its doubt, the machine tries a new connection, and a synced write through each mount. It
gives up its volumes only if both fail while the testimony still stands.
"""

from __future__ import annotations

from collections.abc import Iterable

from ..records import Record, key_of
from .cluster import STORAGE

#: By machine and source, each bound to that machine's lease.  Their values mean nothing.
DOUBTS = STORAGE + b"doubts/"
#: The value of a host's doubt needs a packet of full size.  If the network drops those, the host's link to the leader
#: stalls now, and not only at its next large message.
PADDING = b"0" * 1500
#: :class:`Testimony` by witness, bound to its lease.
TESTIMONIES = STORAGE + b"testimonies/"
#: ``cannot_mount`` of a machine that alone gets no answer.
CUT_OFF = "the replicated storage does not answer this machine; check its private network"


class Testimony(Record, frozen=True):
    """The storage has answered all writes of a machine promptly for some seconds, and still does."""

    revision: int  # of the store; all those writes began after it


def host_doubt(machine: str) -> bytes:
    """The key that a host process writes when the storage does not answer it."""
    return key_of(DOUBTS, machine, "host")


def guard_doubt(machine: str) -> bytes:
    """The key that the leader writes when the guard of a stalled machine reports that a container is down."""
    return key_of(DOUBTS, machine, "guard")


def is_alone(machine: str, revision: int, testimonies: Iterable[tuple[bytes, bytes]]) -> bool:
    """Whether the storage serves another machine, since this one's doubt was stored in a revision."""
    own = key_of(TESTIMONIES, machine)
    return any(key != own and Testimony.load(value).revision >= revision for key, value in testimonies)
