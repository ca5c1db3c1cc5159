"""Moves a service that does not work on a live machine, together with its replicated volumes."""

from __future__ import annotations

from collections.abc import Callable

from argosy_core.rules.scheduling.placement import Candidate
from argosy_core.rules.unitfile.spec import UnitSpec

from .decisions import Pass, Reason
from .eviction import Eviction, Takes, Urgency, evict


def relocate(
    turn: Pass, spec: UnitSpec, machine: str, is_better: Callable[[Candidate], bool], why: str, reason: Reason
) -> None:
    """Take a service off its machine if all of its data can follow, and its next machine ``is_better``."""
    evict(turn, Eviction(spec, machine, Urgency.RESCUE, why, reason, Takes.BLOCK, is_better))
