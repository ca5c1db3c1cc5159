"""When an updater makes, suspends and withdraws its request to be drained. Pure.

It asks only once it has had the lock. Otherwise all machines of a wave would hold up their jobs while they queue.
"""

from __future__ import annotations

from msgspec.structs import replace

from ..records.clearances import DrainRequest
from ..records.updates import State
from .states import Decision, Facts, Step

#: The states in which no drain lies ahead.
_THROUGH = (State.IDLE, State.REFUSED, State.SETTLING, State.HALTED)


def next_request(
    stored: DrainRequest | None, fresh: DrainRequest, facts: Facts, decision: Decision
) -> DrainRequest | None:
    """Return the request that should be stored. ``fresh`` is the one that the updater would make now."""
    if decision.state is State.TRIAL:
        return stored  # A rollback must not depend on a write to the store.
    if facts.work and facts.token and facts.probing:
        return stored  # The installed packages are probed before the lock is given back.
    if decision.state in _THROUGH or facts.drained_by_operator or (stored and stored.update != fresh.update):
        return None
    if decision.step is Step.DRAIN:
        return replace(stored or fresh, is_suspended=False)
    if stored is None or stored.is_suspended or facts.token:
        return stored
    if decision.state is State.WAIT_WINDOW:
        return replace(stored, is_suspended=True, missed_window_for=facts.work or stored.missed_window_for)
    is_blocked = bool(facts.permit or facts.blocker or facts.no_quorum) or facts.again_at > facts.now
    return replace(stored, is_suspended=is_blocked)
