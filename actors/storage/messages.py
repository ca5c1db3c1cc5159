"""Messages of the actor that mounts replicated volumes on a machine."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from msgspec import Struct

from kernel.ports.replicated import Stored

#: The actor's path.
MOUNTER = "mounter"
#: Seconds to wait for its answer.
HOLD_S = 120.0
#: Seconds to wait for a repair, which goes on after that.
REPAIR_S = 3600.0


@dataclass(frozen=True, slots=True)
class Hold:
    """Ask: mount a volume, or a snapshot of it, and keep it until :class:`Release`.  Answer: the folder with its data.

    An active block volume is mounted only at its home.  Holds end with the host process; a snapshot then stays for a
    minute, in which it can be held again.  Units give no holder: their placements keep their volumes.
    """

    volume: str
    holder: str = ""
    snapshot: str = ""


@dataclass(frozen=True, slots=True)
class Release:
    """Ask or tell: end a hold.  Unless others use the volume, it is written out and unmounted before the answer."""

    volume: str
    holder: str
    snapshot: str = ""


@dataclass(frozen=True, slots=True)
class Settle:
    """Ask: write out and unmount a volume that nothing uses any more.  Answer: whether it is no longer attached."""

    volume: str
    stored: Stored


class Repair(Struct, frozen=True, tag="Repair"):
    """Ask: take this snapshot of a block volume, repair its file system, and mount it.  Answer: a report."""

    volume: str
    stored: Stored
    snapshot: str


@dataclass(frozen=True, slots=True)
class UsersOf:
    """Ask: the units of this machine that have these volumes.  Answer: their names; None if they are not known."""

    volumes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class WriteOut:
    """Ask: unmount the volumes of units, which have all stopped because the machine shuts down."""


@dataclass(frozen=True, slots=True)
class KillStranded:
    """Ask, during a shutdown: probe the storage, and if it has long been silent, kill the units that wait for it.

    Answer: those units, or None if the storage may still answer.
    """


@dataclass(frozen=True, slots=True)
class Connect:
    """Ask: give the port the storage's settings, if it lacks them."""


@dataclass(frozen=True, slots=True)
class VolumeUsers:
    """Published: by replicated volume, the units that are placed on this machine with it, or are still ending."""

    units: Mapping[str, tuple[str, ...]]
    is_complete: bool  # otherwise units may run whose volumes are not known


@dataclass(frozen=True, slots=True)
class MountAbility:
    """Published: why this machine cannot mount replicated volumes; empty if it can."""

    problem: str


@dataclass(frozen=True, slots=True)
class MountBroke:
    """Ask a unit's manager to end its run at once, and to begin another.  Answer: whether it could."""

    volume: str
    problem: str
