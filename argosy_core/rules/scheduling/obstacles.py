"""Classifies what keeps a unit from being placed, so that a report can name the remedy.  Pure."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from ..unitfile.spec import UnitSpec
from . import placement
from .placement import Placements


class ObstacleKind(Enum):
    """The obstacles that reports tell apart."""

    DRAIN = auto()
    PINNED = auto()
    FAILED_RESTORE = auto()
    VOLUME_OPERATION = auto()
    LOST_VOLUME = auto()
    MISSING_LABEL = auto()
    BRAKE = auto()


class Obstacle(NamedTuple):
    """An obstacle, and the volume or the label that it concerns."""

    kind: ObstacleKind
    subject: str = ""


def _is_busy(volume: str, state: Placements) -> bool:
    return any(not operation.phase.is_over for operation in state.volumes.operations(volume))


def find_obstacle(spec: UnitSpec, state: Placements) -> Obstacle | None:
    """What keeps a unit from the machine that suits it best; None if that is none of the known kinds."""
    machine = placement.best_machine(spec, state)
    volumes = state.volumes
    for volume in spec.volumes:
        home = volumes.home(volume, spec.name.full)
        if home and home not in state.machines and not _is_busy(volume, state):
            return Obstacle(ObstacleKind.LOST_VOLUME, volume)
    if machine is None:
        return None
    if machine.draining and not placement.lasting_refusal(spec, machine, volumes):
        return Obstacle(ObstacleKind.DRAIN)
    if spec.container is not None and not machine.has_engine:
        return None
    if placement.is_pinned_elsewhere(spec, machine):
        return Obstacle(ObstacleKind.PINNED)
    for volume in (*spec.volumes, *volumes.mounts(spec)):
        if _is_busy(volume, state):
            return Obstacle(ObstacleKind.VOLUME_OPERATION, volume)
        if volumes.is_awaited(volume):
            return Obstacle(ObstacleKind.FAILED_RESTORE, volume)
    if volumes.refusal(spec, machine.id):
        return None
    satisfied = {key for key, value in spec.machine_metadata if machine.facts.get(key) == value}
    labels = (f"{key}={value}" for key, value in spec.machine_metadata if key not in satisfied)
    return next((Obstacle(ObstacleKind.MISSING_LABEL, label) for label in labels), None)
