"""Metrics of a unit and of the actor that supervises it."""

from __future__ import annotations

from collections.abc import Iterator

from argosy_core.rules.records import StateRecord
from kernel.mailbox import Mailbox
from metrics.sample import Sample


def unit_metrics(state: StateRecord, mailbox: Mailbox) -> Iterator[Sample]:
    """The samples of one unit; ``mailbox`` is that of its manager."""
    unit = (state.unit,)
    is_active = state.active == "active"
    yield Sample("argosy_units", 1, (state.sub,))
    yield Sample("argosy_unit_active", is_active, unit)
    yield Sample("argosy_unit_failed", state.active == "failed", unit)
    yield Sample("argosy_unit_healthy", is_active and state.health != "failing", unit)
    yield Sample("argosy_unit_restarts", state.restarts, unit)
    yield Sample("argosy_unit_mailbox_depth", len(mailbox.user), unit)
    yield Sample("argosy_unit_messages", mailbox.handled, unit)
    yield Sample("argosy_unit_actor_restarts", mailbox.restarts, unit)
    yield Sample("argosy_unit_handling_seconds", mailbox.stats.handling, unit)
    yield Sample("argosy_unit_mailbox_seconds", mailbox.stats.waiting, unit)
    for reason in ("dead", "overflow"):
        yield Sample("argosy_unit_dead_letters", mailbox.stats.dead_letters.get(reason, 0), (state.unit, reason))
