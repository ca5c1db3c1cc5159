"""Which machines the leader puts in quarantine when a round halts, and how their update is named.  Pure."""

from __future__ import annotations

from ..records.machines import Quarantine, Turn
from .rounds import Cluster, RebootRound

#: The most packages that an alert names.
_NAMED_MAX = 30


def update_of(turn: Turn) -> str:
    """Return the name of what a turn has done to its machine."""
    if not turn.packages:
        return f"the {turn.purpose} of round {turn.round}"
    packages = ", ".join(turn.packages[:_NAMED_MAX])
    if len(turn.packages) > _NAMED_MAX:
        packages += f" and {len(turn.packages) - _NAMED_MAX} more"
    return f"the {turn.purpose} of round {turn.round} ({packages})"


def after_halt(halted: RebootRound, cluster: Cluster) -> dict[str, Quarantine]:
    """Return the quarantines for a failure that no probe has found.  A lost machine may have nothing wrong with it."""
    return {
        machine: Quarantine(update_of(cluster.turns[machine]), halted.failure)
        for machine in _suspects(halted, cluster)
        if machine in cluster.alive and machine in cluster.turns and machine not in cluster.quarantined
    }


def _suspects(halted: RebootRound, cluster: Cluster) -> tuple[str, ...]:
    if halted.canary:
        return (halted.canary,)
    machine = halted.left[0]
    turn = cluster.turns.get(machine)
    if turn is None or turn.round != halted.number:
        return ()
    if turn.failure:
        return turn.suspects
    return (machine,) if turn.is_installed else ()  # It has not become healthy by its deadline.
