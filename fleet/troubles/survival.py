"""The verdict on whether an application survives the loss of a machine.  Clients read it, so it imports little."""

from __future__ import annotations

from enum import StrEnum
from typing import Literal

from msgspec import Struct


class ObstacleKind(StrEnum):
    """Scripts match these values, so they never change."""

    QUORUM = "quorum"
    DRAINED = "drained"
    LOCAL_VOLUME = "local-volume"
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

    @property
    def is_finding(self) -> bool:
        """Whether ``doctor`` reports it."""
        return self.is_certain and not self.is_chosen


class Survival(Struct, frozen=True):
    """The answer, and what keeps it from being yes."""

    answer: Literal["yes", "no", "unknown"] = "unknown"
    reasons: tuple[str, ...] = ()
    is_capacity_checked: bool = False
    #: each reason with its remedy; if the answer is no, also what would leave it unknown
    obstacles: tuple[Obstacle, ...] = ()
    #: whether the check of the capacity had measurements of all machines and services
    is_memory_checked: bool = False
