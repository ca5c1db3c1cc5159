"""Finds the stopped service that keeps a timer from starting an application's job."""

from __future__ import annotations

from argosy_core.rules.records import Desired
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.unitfile import parser

from ...stored_units import StoredUnits


def stopped_dependency(known: StoredUnits, job: str) -> str:
    """A service of the application that somebody has stopped, and that the job's start would start; empty if none is.

    Outside applications, a timer starts all that its service needs, as in systemd.
    """
    if (spec := known.spec(job)) is None or not spec.application:
        return ""
    for unit in dependencies.plan("start", [job], known.related_to([job]), known.spec, known.instances).launch:
        other = known.spec(unit)
        if other is None or unit not in known or known[unit].record.desired is not Desired.LOADED:
            continue
        is_pod = other.container is not None and other.container.is_pod
        if other.application and other.type != "oneshot" and not is_pod and not _is_timed(known, unit):
            return unit
    return ""


def _is_timed(known: StoredUnits, unit: str) -> bool:
    """``app start`` leaves such a service to its timer, so it would never count as started."""
    for timer in known.timers:
        try:
            if parser.load_timer(timer, known[timer].record.content).unit == unit:
                return True
        except ValueError:
            continue
    return False
