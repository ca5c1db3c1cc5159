"""Rates the sites for a unit: by their distance from its data, and by the replicas that they have.

A Compose file does not reliably say which service queries which. So every service of an application is taken for a
client of the *keepers*, the services with volumes, unless it names some of them as its dependencies.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ..storage.daemons import Daemon
from ..unitfile.spec import UnitSpec
from ..volumes.usage import asked_for
from .footprints import service_of
from .placement_state import SITE_KEY, Placements
from .site_index import keeps_data


class SiteRank(NamedTuple):
    """The fields of a rank that all machines of a site share."""

    far_from_storage: bool = False
    far_from_data: int = 0
    site_replicas: int = 0


ANY_SITE = SiteRank()


def rank_sites(group: Sequence[UnitSpec], state: Placements, replicas: Mapping[str, int]) -> dict[str, SiteRank]:
    """Rate the sites for a unit and those that move with it. Sites against which nothing counts are left out.

    ``replicas`` has the number of the unit's other replicas in each site.
    """
    geography = state.geography
    if not geography.distances:
        return {site: SiteRank(site_replicas=count) for site, count in replicas.items()}
    storage, data = _attractions(group, state)
    ranks = {
        site: SiteRank(
            far_from_storage=bool(storage) and all(geography.are_distant(site, other) for other in storage),
            far_from_data=sum(weight for other, weight in data.items() if geography.are_distant(site, other)),
            site_replicas=replicas.get(site, 0),
        )
        for site in state.sites().sizes
    }
    return {site: rank for site, rank in ranks.items() if rank != ANY_SITE}


def _attractions(group: Sequence[UnitSpec], state: Placements) -> tuple[set[str], Counter[str]]:
    """Return the sites of the storage, one of which should be near, and those of the data, each with a weight."""
    spec = group[0]
    sites = state.sites().by_machine
    needs_storage = any(_is_on_storage(member, state) for member in group)
    data = Counter[str]()
    if uses_keepers(spec):
        moving = {service_of(member) for member in group}
        keepers = keepers_for(group, state)
        others = [keeper for keeper in keepers if service_of(keeper) not in moving]
        data.update(sites[machine] for keeper in others for machine in machines_with_data(keeper, state))
        if not data:
            # The data has no place yet. Whichever service is placed first chooses the site, and the others join it.
            every_keeper = state.services().keepers(spec.application).values()
            needs_storage = needs_storage or any(_is_on_storage(keeper, state) for keeper in every_keeper)
            if keepers:
                data = _sites_of_others(spec, state)
    members = state.where.get(Daemon.DISK.unit, ()) if needs_storage else ()
    return {sites[member] for member in members if member in sites}, data


def uses_keepers(spec: UnitSpec) -> bool:
    """Return whether a unit belongs near its application's data. Replicas with their own data are meant to be apart."""
    return keeps_data(spec) or set(spec.volumes) <= set(spec.movable_volumes)


def _is_on_storage(spec: UnitSpec, state: Placements) -> bool:
    return bool(state.volumes.mounts(spec) or asked_for(spec))


def located_volumes(spec: UnitSpec, state: Placements) -> set[str]:
    """Return the volumes that are used on one machine at a time."""
    return {volume for volume in spec.volumes if state.volumes.kind(volume) != "shared"}


def keepers_for(group: Sequence[UnitSpec], state: Placements) -> list[UnitSpec]:
    """Return the keepers that some units of one application use. Movable volumes count only for lack of others."""
    every_keeper = state.services().keepers(group[0].application).values()
    located = [keeper for keeper in every_keeper if located_volumes(keeper, state)]
    lasting = [keeper for keeper in located if located_volumes(keeper, state).difference(keeper.movable_volumes)]
    keepers = lasting or located
    named = {name for member in group for names in member.related.values() for name in names}
    return [keeper for keeper in keepers if service_of(keeper) in named] or keepers


def machines_with_data(keeper: UnitSpec, state: Placements) -> list[str]:
    """Return the live machines on which a keeper runs or will start, without those that its data is about to leave."""
    homes = {home for volume in keeper.volumes for home in state.volumes.copies(volume)}
    machines = state.machines_of(service_of(keeper)) or homes
    alive = [state.machines[machine] for machine in sorted(machines) if machine in state.machines]
    is_tied = bool(state.volumes.fixed(keeper))
    return [machine.id for machine in alive if is_tied or not (machine.draining or machine.shuts_down)]


def _sites_of_others(spec: UnitSpec, state: Placements) -> Counter[str]:
    """Count the other units of a unit's application in each site.

    Those that are about to move do not count, as in the forecast that tells a drain where to send images.
    """
    sites = state.sites().by_machine
    emptying = state.sites().emptying

    def lasting_sites(unit: str) -> list[str]:
        return [sites[machine] for machine in state.where.get(unit, ()) if machine in sites and machine not in emptying]

    counts = Counter[str]()
    for service in state.services().of(spec.application):
        if "@." in service:
            counts.update(state._spread_of(service, SITE_KEY))
            for machine in emptying:
                counts[sites[machine]] -= state.load(machine).instances.get(service, 0)
        else:
            counts.update(lasting_sites(service))
    return counts - Counter(lasting_sites(spec.name.full))
