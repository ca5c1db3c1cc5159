"""Whether an application survives the loss of a machine, site or provider.  Clients read it, so it imports little."""

from __future__ import annotations

from enum import StrEnum
from typing import Literal

from msgspec import Struct


class ObstacleKind(StrEnum):
    """Scripts match these values, so they never change."""

    QUORUM = "quorum"
    DRAINED = "drained"
    LOCAL_VOLUME = "local-volume"
    LOOSE_DATA = "loose-data"
    PINNED = "pinned"
    STORAGE = "storage"
    CAPACITY = "capacity"
    CONSTRAINT = "constraint"
    INGRESS = "ingress"
    PUBLISHED_PORT = "published-port"
    HOST_NETWORK = "host-network"
    ENGINE_SOCKET = "engine-socket"
    DEVICE = "device"
    HOST_PATH = "host-path"
    IMAGE = "image"
    #: A spare image is on its way, so this passes by itself.
    DOWNLOAD = "download"
    PLATFORM = "platform"
    ENGINE = "engine"
    MEMORY = "memory"
    ARCHITECTURE = "architecture"
    SECRET = "secret"  # noqa: S105 - not a password
    BRAKE = "brake"
    LOGIN = "login"
    DEPENDENCY = "dependency"
    #: A client reads a kind that only a newer host knows as this one.
    OTHER = "other"

    @classmethod
    def _missing_(cls, value: object) -> ObstacleKind:
        return cls.OTHER


class Obstacle(Struct, frozen=True):
    """One reason why the answer is not yes."""

    kind: ObstacleKind
    subject: str  # the unit, volume or image; empty for the cluster
    reason: str
    remedy: str  # it is printed with a colon, followed by ``fix``
    fix: str = ""  # the command; empty if only a change of the application's files helps
    is_certain: bool = True  # False: Argosy cannot tell, so the answer is at best unknown
    is_chosen: bool = False  # the application's files ask for it
    domain: str = ""  # the site or provider whose loss it concerns, in words; empty for a single machine

    @property
    def is_finding(self) -> bool:
        """Whether ``doctor`` reports it."""
        return self.is_certain and not self.is_chosen


class DomainSurvival(Struct, frozen=True):
    """The answer for the loss of any one site, or of any one provider."""

    answer: Literal["yes", "no", "unknown"] = "unknown"
    reasons: tuple[str, ...] = ()
    #: The names of those whose loss is known to take the application down. The unlabelled site has an empty name.
    fatal: tuple[str, ...] = ()
    #: The obstacles that the verdicts on smaller losses do not list.
    obstacles: tuple[Obstacle, ...] = ()

    @property
    def summary(self) -> str:
        """The answer, with its reasons in parentheses."""
        return f"{self.answer} ({'; '.join(self.reasons)})" if self.reasons else self.answer


class Survival(Struct, frozen=True):
    """The answer, and what keeps it from being yes."""

    answer: Literal["yes", "no", "unknown"] = "unknown"
    reasons: tuple[str, ...] = ()
    is_capacity_checked: bool = False
    #: each reason with its remedy; if the answer is no, also what would leave it unknown
    obstacles: tuple[Obstacle, ...] = ()
    #: whether the check of the capacity had measurements of all machines and services
    is_memory_checked: bool = False
    #: None if the cluster has only one site or provider, and in the answers to plans and to polls for progress
    sites: DomainSurvival | None = None
    providers: DomainSurvival | None = None

    @property
    def wider(self) -> dict[str, DomainSurvival]:
        """The verdicts on a ``site`` and on a ``provider``, as far as there are any."""
        verdicts = {"site": self.sites, "provider": self.providers}
        return {level: verdict for level, verdict in verdicts.items() if verdict is not None}

    @property
    def all_obstacles(self) -> tuple[Obstacle, ...]:
        """The obstacles to the loss of a machine, of a site and of a provider."""
        return (*self.obstacles, *(obstacle for verdict in self.wider.values() for obstacle in verdict.obstacles))
