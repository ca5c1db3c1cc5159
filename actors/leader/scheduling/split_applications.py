"""Moves a service without data off a machine from which it cannot reach the rest of its application.

An application that is whole on an isolated machine stays, because it may still be serving visitors there.
"""

from __future__ import annotations

from functools import partial

from argosy_core.rules.network.attachments import joins_bridge
from argosy_core.rules.scheduling.machine_condition import is_avoided
from argosy_core.rules.scheduling.placement import Candidate
from argosy_core.rules.unitfile.host_ports import fixed_ports
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import missing_paths

from .decisions import Pass
from .eviction import Eviction, Urgency, evict, has_unnamed_volumes
from .view import View


def leave_split(turn: Pass) -> None:
    """A service leaves a badly connected machine only if its next one reaches the services that will stay."""
    view = turn.view
    services = _Services(view)
    for machine, unit, _ in view.places_of(turn.units) if view.machines.impaired else ():
        spec = view.specs.get(unit) if machine in view.machines.impaired else None
        if spec is None or not _may_leave(view, spec, machine) or not services.out_of_reach(spec, machine):
            continue
        why = "its machine cannot reach the rest of its application"
        is_better = partial(_is_better, view, spec, services)
        request = Eviction(spec, machine, Urgency.RESCUE, why, "constraint", is_better=is_better)
        if turn.losses.braking or evict(turn, request):
            turn.waiting.add(unit)


def _is_service(spec: UnitSpec) -> bool:
    return bool(spec.application) and joins_bridge(spec) and spec.is_service


def _may_leave(view: View, spec: UnitSpec, machine: str) -> bool:
    """Return whether a machine is badly connected, and neither data, ports nor other units tie a service to it."""
    if not view.placements.machines[machine].lacks_tunnels or not _is_service(spec):
        return False
    if spec.volumes or has_unnamed_volumes(view, spec, machine) or missing_paths.guarded(spec):
        return False
    if spec.machine_id or spec.machine_metadata or spec.machine_rules or fixed_ports(spec):
        return False
    return not spec.machine_of and not view.dependencies.followers([spec.name.full])


def _is_better(view: View, spec: UnitSpec, services: _Services, target: Candidate) -> bool:
    if is_avoided(spec, target):
        return False
    return all(_may_leave(view, other, machine) for other, machine in services.out_of_reach(spec, target.id))


class _Services:
    """Finds the services behind broken tunnels. It reads each machine's units at most once in a pass."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._by_machine: dict[str, dict[str, list[UnitSpec]]] = {}

    def out_of_reach(self, spec: UnitSpec, machine: str) -> list[tuple[UnitSpec, str]]:
        """Return the other services of a unit's application that a machine does not reach, with their machines."""
        machines = self._view.placements.machines
        return [
            (other, peer)
            for peer in machines[machine].broken_tunnels
            if peer in machines
            for other in self._on(peer).get(spec.application, ())
            if other.name.prefix != spec.name.prefix
        ]

    def _on(self, machine: str) -> dict[str, list[UnitSpec]]:
        if machine not in self._by_machine:
            by_application: dict[str, list[UnitSpec]] = {}
            for unit in self._view.placements.on.get(machine, ()):
                spec = self._view.specs.get(unit)
                if spec is not None and _is_service(spec):
                    by_application.setdefault(spec.application, []).append(spec)
            self._by_machine[machine] = by_application
        return self._by_machine[machine]
