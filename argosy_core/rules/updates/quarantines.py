"""Which machines the leader puts in quarantine when a round halts, and how their update is named.  Pure."""

from __future__ import annotations

from itertools import accumulate

from ..records.machines import Quarantine, Turn
from ..wording import first_of
from .rounds import Cluster, RebootRound

#: The characters of an alert's reason that packages may take. The rest is needed for the failure.
_PACKAGES_CHARS_MAX = 280


def update_of(turn: Turn) -> str:
    """Return the name of what a turn has done to its machine."""
    if not turn.packages:
        return f"the {turn.purpose} of round {turn.round}"
    lengths = accumulate(len(f"{package}, ") for package in turn.packages)
    named = sum(length <= _PACKAGES_CHARS_MAX for length in lengths)
    return f"the {turn.purpose} of round {turn.round} ({first_of(turn.packages, named)})"


def after_halt(halted: RebootRound, cluster: Cluster) -> dict[str, Quarantine]:
    """Return the quarantines for a failure that no probe has found.  A lost machine may have nothing wrong with it."""
    return {
        machine: Quarantine(update_of(turn), halted.failure, way_back=turn.way_back)
        for machine in _suspects(halted, cluster)
        if (turn := cluster.turns.get(machine)) and machine in cluster.alive and machine not in cluster.quarantined
    }


def _suspects(halted: RebootRound, cluster: Cluster) -> tuple[str, ...]:
    machine = halted.left[0]
    turn = halted.present_turn(cluster.turns)
    if turn is None:
        return (halted.canary,) if halted.canary else ()
    if turn.failure:
        changed = {other for other, its_turn in cluster.turns.items() if its_turn.has_changed_machine}
        return tuple(suspect for suspect in turn.suspects if suspect in changed)
    return (machine,) if turn.is_installed else ()  # It has not become healthy by its deadline.
