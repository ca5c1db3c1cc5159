"""The reports of a unit's state, without its actor."""

from __future__ import annotations

from unittest.mock import Mock

from msgspec.structs import replace

from actors.unit.reporter import Reporter
from argosy_core.rules.records import StateRecord


def test_a_changed_status_text_is_reported_at_most_every_five_seconds() -> None:
    turns, machine = Mock(now=lambda: 100.0), Mock()
    reporter = Reporter(
        unit="u.service", here=Mock(), turns=turns, machine=machine, workload=Mock(), health=Mock(), secrets=Mock()
    )
    state = StateRecord("u.service", "loaded", "active", "running", "success", "none", 0, "h", 0, 1, 1, {}, 0.0)
    for text in ("one", "two", "three"):
        reporter.tell(replace(state, status=text))
    wait, when_due = turns.after.call_args.args
    turns.now = lambda: 100.0 + wait
    when_due()
    assert wait == 5
    assert [call.args[0].state.status for call in machine.offer.call_args_list] == ["one", "three"]
