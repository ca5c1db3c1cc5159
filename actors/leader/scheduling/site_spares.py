"""Tells where the containers of a machine would go if its whole site or provider were lost."""

from __future__ import annotations

from itertools import islice

from argosy_core.rules.cluster.failure_domains import Location, domains_of
from argosy_core.rules.images.standby import SITE_MACHINES_MAX, SITE_UNITS_MAX, Need, Purpose
from argosy_core.rules.scheduling.footprints import service_of
from argosy_core.rules.scheduling.trial import Trial

from .successors import Forecast
from .view import View


def with_site_spares(view: View, machine: str, forecast: Forecast) -> Forecast:
    """Add a need for each service that would be down entirely without the machine's site or provider."""
    state = view.placements
    running = {service_of(view.specs[need.unit]): need for need in reversed(forecast.needs) if _runs(view, need)}
    if not running or machine in view.machines.draining or len(state.machines) > SITE_MACHINES_MAX:
        return forecast
    domains = domains_of({key: Location.of(dict(candidate.metadata)) for key, candidate in state.machines.items()})
    needs = list(forecast.needs)
    examined = forecast.units
    for lost in dict.fromkeys(domain.machines for domain in domains if machine in domain.machines):
        units = sum(len(state.on.get(member, ())) for member in lost)
        if len(lost) == 1 or units > SITE_UNITS_MAX:
            continue
        confined = [need for need in running.values() if _is_confined(view, need.unit, lost)]
        if confined:
            needs += _after_loss(view, lost, confined)
            examined += units
    return forecast._replace(needs=list(dict.fromkeys(needs)), units=examined)


def _runs(view: View, need: Need) -> bool:
    state = view.states(need.unit).get(need.source)
    return state is not None and bool(state.pid) and not need.is_urgent


def _is_confined(view: View, unit: str, machines: frozenset[str]) -> bool:
    """Return whether all replicas of a unit's service are on these machines."""
    template = view.specs[unit].name.template
    replicas = islice(view.stored.scan_instances(template), SITE_UNITS_MAX + 1) if template else ()
    return all(machines.issuperset(view.placements.where.get(replica, ())) for replica in replicas)


def _after_loss(view: View, lost: frozenset[str], needs: list[Need]) -> list[Need]:
    images = view.placements.images
    with images.choosing_spares(True), Trial(view.placements) as trial:
        for _ in trial.lose(sorted(lost)):
            pass
        return [
            need._replace(
                purpose=Purpose.SPARE,
                target=trial.targets[need.unit],
                is_last_resort=trial.targets[need.unit] in images.failed_pulls(view.specs[need.unit]),
            )
            for need in needs
            if need.unit in trial.targets
        ]
