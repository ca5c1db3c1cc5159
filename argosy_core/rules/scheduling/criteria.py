"""The criteria by which machines are ranked for a unit, and how they are explained to users."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from ..unitfile.spec import UnitSpec

#: How a unit's memory fits on a machine: it does, it leaves the machine short, it would fit only on the empty machine,
#: or it never could.
FITS, TIGHT, CROWDED, TOO_SMALL = range(4)


class Outage(Enum):
    """What is down until a unit has started on its next machine."""

    #: The unit is new, or is being rebalanced. Images are ignored, or a new machine would stay empty.
    NONE = auto()
    #: The unit has lost or left its machine.
    UNIT = auto()
    #: No other replica of its service is running either.
    SERVICE = auto()


class Occasion(NamedTuple):
    """The circumstances in which a unit needs a machine."""

    outage: Outage = Outage.NONE
    #: The architecture of the machine that has written its volumes, if they move with it.
    architecture: str = ""
    #: The other units that will follow it, because they share those volumes.
    companions: tuple[UnitSpec, ...] = ()


FIRST_START = Occasion()
FAILOVER = Occasion(Outage.UNIT)


class Rank(NamedTuple):
    """How well a machine suits a unit. Less is better, and an earlier field outweighs all later ones.

    Placements store the name of the field that decided, so the names never change.
    """

    is_quarantined: bool
    has_failed: bool
    is_avoided: bool
    missed_affinity: int
    #: The replicas in the machine's domain, for a ``Spread=`` that the user wrote.
    spread: int
    changes_architecture: bool
    #: The fit by measurements and reservations.
    memory: int
    far_from_storage: bool
    #: How many of the services that keep its application's data are in distant sites.
    far_from_data: int
    #: Whether the whole service would stay down during a download.
    prolongs_outage: bool
    site_replicas: int
    replicas: int
    #: The fit if limits count too. They are often generous, so they must not bring replicas together.
    claims: int
    #: Whether the round that displaces the unit has yet to drain the machine.
    is_outdated: bool
    lacks_image: bool
    share: float
    units: int
    machine: str

    def advantage_over(self, other: Rank) -> str:
        """Return the name of the first field in which the ranks of two machines differ."""
        return next(name for name, own, theirs in zip(self._fields, self, other, strict=True) if own != theirs)


#: What decides apart from the fields of :class:`Rank`.
BY_VOLUMES = "volumes"
BY_RULES = "rules"
BY_PACKING = "pack"
#: Why a machine was preferred to the next best one. Each completes "the machine was chosen because".
EXPLANATIONS = {
    BY_VOLUMES: "it had the volumes of the unit or of its application",
    BY_RULES: "the other machines that were tried refused the unit",
    BY_PACKING: "it was the fullest, and the unit has Placement=pack",
    "is_quarantined": "an update or a program had failed, or was being tested, on the next best one",
    "has_failed": "the unit or its pull had failed on the next best one",
    "is_avoided": "the next best one was lost repeatedly, had a slow engine or a broken tunnel, or was about to reboot",
    "missed_affinity": "it met more of the unit's affinities",
    "spread": "its failure domain had fewer replicas of the service",
    "changes_architecture": "it has the architecture that wrote the unit's data",
    "memory": "the next best one was short of memory",
    "far_from_storage": "it was near the replicated storage",
    "far_from_data": "it was near the data or the other services of the application",
    "prolongs_outage": "it had the image, and the service was down",
    "site_replicas": "its site had fewer replicas of the service",
    "replicas": "it had fewer replicas of the service",
    "claims": "limits and reservations exceeded the memory of the next best one",
    "is_outdated": "it had had its turn in the round of updates or reboots",
    "lacks_image": "it had the image",
    "share": "it had the smallest share of its capacity reserved or in use",
    "units": "it had the fewest units",
    "machine": "it had the lowest id among equally good ones",
}
