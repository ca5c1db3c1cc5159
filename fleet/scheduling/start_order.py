"""``StartAfter=`` and ``StartRequires=``: whether a unit may start, given the state of a service that it names.

A service is a unit, or a template that stands for its present instances.  Pure.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from .dependencies import START_REQUIRES, Hold, Phase

#: The phases from which a unit may come up without a command, the most promising first.
_PENDING = (Phase.UNWELL, Phase.STARTING, Phase.STOPPING, Phase.WAITING)


class Instance(NamedTuple):
    """A unit of a service."""

    unit: str
    phase: Phase
    is_job: bool = False
    is_lost: bool = False  # it stays on a machine that has no lease


def deciding(instances: Sequence[Instance]) -> Instance | None:
    """The instance whose state is that of its service; None if there is nothing to wait for.

    One healthy instance serves for all, but a job is complete only when all of its instances are.
    """
    unfinished = [one for one in instances if one.is_job and one.phase not in (Phase.UP, Phase.DONE)]
    if not unfinished and any(one.phase is Phase.UP for one in instances):
        return None
    order = (*_PENDING, Phase.FAILED, Phase.OFF)
    candidates = unfinished or [one for one in instances if one.phase not in (Phase.OFF, Phase.DONE)]
    return min(candidates, key=lambda one: (order.index(one.phase), one.is_lost), default=None)


def hold(key: str, instance: Instance | None, retries: bool, resumes: bool = False) -> Hold | None:
    """Why a unit may not start that names a service in ``key``.

    ``retries``: the unit is restarted if it fails.  ``resumes``: that has no limit, and this start is a failover, which
    like an automatic restart waits for no service's health.
    """
    if instance is None or (resumes and not instance.is_job and instance.phase in _PENDING):
        return None
    is_required = key == START_REQUIRES
    if instance.phase not in _PENDING:
        reason = f"{key}={instance.unit}, which is {instance.phase.value}"
        return Hold(reason, blocked=instance.phase is Phase.FAILED) if is_required else None
    if retries and not is_required and (instance.is_lost or instance.phase is Phase.UNWELL):
        return None
    state = "on a lost machine" if instance.is_lost else instance.phase.value
    stopping = instance.unit if instance.phase is Phase.STOPPING else ""
    return Hold(f"it comes after {instance.unit}, which is {state}", needs_stop=instance.is_job, stopping=stopping)
