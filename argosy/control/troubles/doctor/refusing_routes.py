"""Finds the routes that refuse visitors only because a health check fails."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.report import Problem
from argosy_core.rules.troubles.trouble import Kind, Subject, Trouble
from argosy_core.rules.unitfile.ingress.routes import is_stream

from ...fleet_mirror import FleetMirror


def problems(fleet: FleetMirror, troubles: Iterable[Trouble]) -> Iterator[Problem]:
    """Recommend ``fail-open`` for each HTTP route without that option that is down while its unit still runs."""
    for down in troubles:
        if down.kind is not Kind.ROUTE_DOWN or down.subject is not Subject.ROUTE or is_stream(down.name):
            continue
        states = fleet.states_of(down.unit).values()
        if not any(state.active == "active" and state.health == "failing" and not state.starting for state in states):
            continue
        spec = fleet.stored_units().spec(down.unit)
        if spec is not None and any(route.name == down.name and not route.options.fails_open for route in spec.routes):
            yield advice.fails_closed(down.name, down.unit, down.app)
