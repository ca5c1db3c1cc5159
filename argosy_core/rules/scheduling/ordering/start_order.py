"""``StartAfter=`` and ``StartRequires=``: whether a unit may start, given the state of a service that it names.

A service is a unit, or a template that stands for its present instances.  Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from ...unitfile.spec import START_ORDER, START_REQUIRES, UnitSpec
from .dependencies import Hold, Phase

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


def obstacles(
    spec: UnitSpec, awaited: Callable[[str], Instance | None], is_resumed: bool
) -> Iterator[tuple[str, Hold]]:
    """Yield each unit that would keep a service from starting now, with the reason.

    Whatever stops a service first asks this beforehand, and so does the verdict on the loss of its machine. ``awaited``
    returns the deciding instance of a service. ``is_resumed``: the same run starts again, on another machine.
    """
    resumes = is_resumed and spec.retries and not spec.start_limit_interval_sec
    for key in START_ORDER:
        for service in spec.related.get(key, ()):
            instance = awaited(service)
            found = hold(key, instance, spec.retries, resumes)
            if instance is not None and found is not None:
                yield instance.unit, found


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
