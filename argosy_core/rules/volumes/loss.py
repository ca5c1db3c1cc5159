"""Decides whether a service waits for a lost machine that has the only copy of its data, or starts without it.  Pure.

This concerns movable volumes, unnamed volumes and written files. A service always waits for any other local volume.
See docs/decisions/volumes.md#written-data-waits-for-its-machine.

A volume without a report from its machine counts as written.
"""

from __future__ import annotations

from enum import Enum, auto

from ..records import StateRecord
from ..unitfile.spec import UnitSpec
from ..unitfile.volumes import movable_mounts
from . import of_images

#: How a user lets a service fail over without its data.
DECLARE_CACHE = "If the data is only a cache, set 'x-argosy: {on_volume_loss: start-empty}' on the service"


class OnLoss(Enum):
    """What a service does about its movable volumes when their machine is lost."""

    WAIT = auto()
    #: It starts elsewhere only if the machine has reported that they hold no data.
    WAIT_IF_WRITTEN = auto()
    START_EMPTY = auto()


def on_loss(spec: UnitSpec) -> OnLoss:
    """Return the rule for a unit's movable volumes."""
    if spec.on_volume_loss != "start-empty":
        return OnLoss.WAIT
    return OnLoss.START_EMPTY if is_cache(spec) else OnLoss.WAIT_IF_WRITTEN


def is_cache(spec: UnitSpec) -> bool:
    """Return whether a service can do without what it has written, because its author says so or its image is known."""
    container = spec.container
    if spec.on_volume_loss == "wait" or container is None:
        return False
    if is_declared_cache(spec):
        return True
    settings = [*container.entrypoint, *container.exec, *container.environment.values()]
    return of_images.is_cache(container.image, settings)


def is_declared_cache(spec: UnitSpec) -> bool:
    """Return whether the author of a unit has allowed it to start without its data."""
    return spec.on_volume_loss == "start-empty" and not _has_generated_rule(spec)


def _has_generated_rule(spec: UnitSpec) -> bool:
    """Return whether ``OnVolumeLoss=`` follows a volume that Argosy has named, and so was written along with it."""
    if not spec.application:
        return False
    mounts = movable_mounts(spec).items()
    return any(volume == spec.volume_before_loss_rule and of_images.is_named(volume, path) for path, volume in mounts)


def may_give_up(spec: UnitSpec, is_empty: bool) -> bool:
    """Return whether a unit starts elsewhere without a movable volume. Its machine has reported ``is_empty``."""
    rule = on_loss(spec)
    return rule is OnLoss.START_EMPTY or (rule is OnLoss.WAIT_IF_WRITTEN and is_empty)


def waits_for_loose_data(spec: UnitSpec, state: StateRecord) -> bool:
    """Return whether a state reports a written file or unnamed volume that the unit must not start without."""
    has_data = state.has_written_files or (state.has_unnamed_volumes and not state.has_empty_volumes)
    return has_data and spec.is_service and not is_cache(spec)
