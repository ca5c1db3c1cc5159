"""What the store keeps of a rebuild, and of the recovery key."""

from __future__ import annotations

import hashlib
from enum import StrEnum

from ..records import Record

#: :class:`Rebuild`, in a cluster that was made by ``argosy cluster rebuild``.
REBUILD = b"/_argosy/rebuild"
#: The id of the newest key that ``argosy secret recovery-key`` has printed.
RECOVERY_KEY_SAVED = b"/_argosy/recovery-key-saved"
#: The option with which an administrator ends the hold.
CONFIRMATION = "--old-machines-are-off"


class RebuildStage(StrEnum):
    """How far a rebuild has got.  It never returns to an earlier stage."""

    HELD = "held"  # the old cluster may still be running
    CONFIRMED = "confirmed"
    COPIED = "copied"  # the records that it takes from the snapshot are stored
    FINISHED = "finished"

    def has_reached(self, other: RebuildStage) -> bool:
        """Return whether this is the same stage or a later one."""
        order = list(RebuildStage)
        return order.index(self) >= order.index(other)


class Rebuild(Record, frozen=True):
    """The rebuild of a lost cluster in this one."""

    source: str  # the id of the lost cluster
    backup: str  # the id of its backup, which is fixed from the confirmation on
    repository: str  # without credentials; only for messages
    stage: RebuildStage = RebuildStage.HELD
    #: the unit files in that backup that reach beyond their application; see :func:`unit_digest`
    trusted_units: tuple[str, ...] = ()


def is_held(stored: bytes | None) -> bool:
    """Return whether the value of :data:`REBUILD` says that the old cluster may still be running."""
    return stored is not None and Rebuild.load(stored).stage is RebuildStage.HELD


def unit_digest(application: str, unit: str, content: str) -> str:
    """Identify a unit file of an application."""
    return hashlib.sha256("\0".join((application, unit, content)).encode()).hexdigest()
