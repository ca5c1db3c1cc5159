"""Finds the units that count as healthy only because their checks get more time than their timeouts allow."""

from __future__ import annotations

from argosy_core.rules.container.slow_checks import is_slow, timeout_key
from argosy_core.rules.records import StateRecord
from argosy_core.rules.records.keys import STATES
from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.report import Problem

from ...fleet_mirror import FleetMirror

#: What the stored form of such a state contains. It saves decoding all others.
_MARK = b'"is_slow":'


def problems(fleet: FleetMirror) -> list[Problem]:
    """Recommend a longer timeout for each of them."""
    states = (StateRecord.load(item.value) for item in fleet.items(STATES).values() if _MARK in item.value)
    units = sorted({state.unit for state in states if is_slow(state) and fleet.unit(state.unit) is not None})
    specs = filter(None, map(fleet.stored_units().spec, units))
    return [advice.slow_check(spec.name.full, spec.application, timeout_key(spec)) for spec in specs]
