"""Finds the unhealthy Compose services that healing would replace."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.report import Problem
from argosy_core.rules.troubles.trouble import Kind, Trouble

from ...fleet_mirror import FleetMirror
from ...state.app_services import name_of_service


def problems(fleet: FleetMirror, troubles: Iterable[Trouble]) -> Iterator[Problem]:
    """Recommend ``--heal`` for each Compose service that has started, fails its health check, and is left running."""
    for trouble in troubles:
        if trouble.kind is not Kind.UNIT_UNHEALTHY or fleet.unit(trouble.unit) is None:
            continue
        spec = fleet.stored_units().spec(trouble.unit)
        if spec is None or spec.container is None or not spec.is_compose_service:
            continue
        has_started = any(state.active == "active" for state in fleet.states_of(trouble.unit).values())
        if has_started and spec.container.health_on_failure == "none":
            service = name_of_service(fleet, spec)
            yield advice.no_healing(trouble.name, spec.application, service)
