"""Orders the machines for a unit by the criteria of ``criteria.py``, without ranking all of them.

An index has the machines in the order of the last criteria. The search walks along it, and knows at each step the best
rank that any later machine could have. A machine that is at least as good as that bound is the next best of all.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from collections.abc import Set as AbstractSet
from heapq import heappop, heappush
from typing import Final

from ..unitfile.spec import UnitSpec
from .criteria import CROWDED, FIRST_START, FITS, TIGHT, TOO_SMALL, Occasion, Outage, Rank
from .footprints import NOMINAL_BYTES
from .locality import ANY_SITE, SiteRank, rank_sites
from .machine_condition import is_avoided, is_sound
from .machine_order import MachineClass, Position
from .placement_rules import sibling_count
from .placement_state import MACHINE_KEY, SITE_KEY, Candidate, Figure, Placements, add_count, reserved_share

#: Up to this many machines with the image are ranked at once. If there are more, the walk soon meets one.
_HOLDERS_MAX: Final = 64
_NO_MACHINES: Final[frozenset[str]] = frozenset()


def has_preferences(spec: UnitSpec) -> bool:
    """Return whether a unit's file says anything about the order of machines."""
    return bool(spec.affinity or spec.spread or spec.cpu or spec.memory or spec.placement == "pack")


def _fit(need: int, free: float, size: float) -> int:
    if need <= free:
        return FITS
    return CROWDED if need <= size else TOO_SMALL


def _holders_of(group: list[UnitSpec], state: Placements) -> AbstractSet[str]:
    """Return the machines that have the images of all units that move together, or else of some of them."""
    common: AbstractSet[str] = _NO_MACHINES
    for spec in group:
        holders = state.images.holders(spec) if spec.container is not None else _NO_MACHINES
        common = (common & holders) or common or holders
    return common


class Ranking:
    """The order of the machines for one unit. It is valid until the state changes."""

    def __init__(self, spec: UnitSpec, state: Placements, occasion: Occasion = FIRST_START) -> None:
        self._spec = spec
        self._state = state
        self._architecture = occasion.architecture
        self._is_evacuee = spec.name.full in state.evacuees
        # A drain fetches the image before it stops the service.
        self._is_service_down = occasion.outage is Outage.SERVICE and not self._is_evacuee
        self._packs = spec.placement == "pack"
        group = [spec, *state.in_pod(spec), *occasion.companions]
        self._need = state.need(group)
        self._failed: AbstractSet[str] = state.failed_on.get(spec.name.full, _NO_MACHINES)
        self._holders: AbstractSet[str] = _NO_MACHINES
        if spec.container is not None:
            self._failed = self._failed | state.images.failed_pulls(spec)
            if occasion.outage is not Outage.NONE and not self._packs:
                self._holders = _holders_of(group, state)

        # Small processes are only counted, as in CoreOS's fleet.
        self._figure = Figure.NONE
        if spec.cpu or spec.memory:
            self._figure = Figure.LARGER_SHARE
        elif spec.container is not None or self._need.claimed > NOMINAL_BYTES:
            self._figure = Figure.MEMORY_SHARE
        self._is_sized = self._figure is not Figure.NONE and not self._packs

        # Every replicated service of a Compose file gets Spread=machine, so that one is not the user's wish.
        self._must_spread = spec.spread == MACHINE_KEY and not spec.is_compose_service
        separates_replicas = self._is_sized or spec.spread == MACHINE_KEY or (bool(spec.spread) and not self._packs)
        self._template = spec.name.template if separates_replicas else ""
        self._domain_key = spec.spread if spec.name.template and spec.spread != MACHINE_KEY else ""
        self._by_domain = self._replicas_by(self._domain_key) if self._domain_key else {}
        self._by_site: dict[str, SiteRank] = {}
        if state.sites().are_ranked:
            replicas = self._replicas_by(SITE_KEY) if self._template and not self._packs else {}
            self._by_site = rank_sites(group, state, replicas)

    def of_site(self, machine: str) -> SiteRank:
        """Return how well the site of a live machine suits the unit."""
        return self._by_site.get(self._state.sites().by_machine[machine], ANY_SITE) if self._by_site else ANY_SITE

    def rank(self, machine: str) -> Rank:
        """Return how well a live machine suits the unit."""
        state = self._state
        candidate = state.machines[machine]
        site = self.of_site(machine)
        replicas = self._replicas_on(machine)
        lacks_image = bool(self._holders) and machine not in self._holders
        units = len(state.on.get(machine, ()))
        if self._packs:
            units = -units
            share = -reserved_share(candidate, state) if self._figure is Figure.LARGER_SHARE else 0.0
        else:
            share = state.figure(self._figure, candidate)
        return Rank(
            is_quarantined=candidate.is_quarantined,
            has_failed=machine in self._failed,
            is_avoided=is_avoided(self._spec, candidate),
            missed_affinity=self._missed_affinity(candidate),
            spread=replicas if self._must_spread else self._replicas_near(machine),
            changes_architecture=bool(self._architecture) and candidate.architecture != self._architecture,
            memory=self._fit_of_use(candidate),
            far_from_storage=site.far_from_storage,
            far_from_data=site.far_from_data,
            prolongs_outage=lacks_image and self._is_service_down,
            site_replicas=site.site_replicas,
            replicas=replicas,
            claims=self._fit_of_claims(candidate),
            is_outdated=self._is_outdated(candidate),
            lacks_image=lacks_image,
            share=share,
            units=units,
            machine=machine,
        )

    def is_sound(self, machine: str) -> bool:
        """Return whether neither failures nor a lack of memory count against a machine."""
        candidate = self._state.machines[machine]
        if not is_sound(candidate) or machine in self._failed or is_avoided(self._spec, candidate):
            return False
        return self._fit_of_use(candidate) == FITS and self._fit_of_claims(candidate) == FITS

    def best_first(self) -> Iterator[str]:
        """Yield all machines by their rank, but rank only about as many as the caller consumes."""
        if self._packs:
            return iter(sorted(self._state.machines, key=self.rank))
        if self._is_sized or self._is_evacuee or self._architecture or self._by_site or has_preferences(self._spec):
            return self._search()
        return self._emptiest_first()

    # -- single criteria ---------------------------------------------------------------------

    def _is_outdated(self, machine: Candidate) -> bool:
        return self._is_evacuee and self._state.update not in machine.updates

    def _missed_affinity(self, machine: Candidate) -> int:
        """Add up the weights of the positive affinities that do not hold, and of the negative ones that do."""
        if not self._spec.affinity:
            return 0
        facts = machine.facts
        units = self._state.on.get(machine.id, set())
        return sum([abs(wish.weight) for wish in self._spec.affinity if wish.holds(facts, units) != (wish.weight > 0)])

    def _fit_of_use(self, machine: Candidate) -> int:
        if self._need.used <= self._state.spare_memory(machine):
            return FITS
        fit = _fit(self._need.used, self._state.unused_memory(machine), machine.memory)
        return fit if self._packs else max(fit, TIGHT)

    def _fit_of_claims(self, machine: Candidate) -> int:
        if not self._is_sized:
            return FITS
        return _fit(self._need.claimed, self._state.unclaimed_memory(machine), machine.memory)

    def _replicas_on(self, machine: str) -> int:
        return sibling_count(self._spec, self._state, machine) if self._template else 0

    def _replicas_near(self, machine: str) -> int:
        if not self._by_domain:
            return 0
        return self._by_domain.get(self._state._domains_of(self._domain_key)[0][machine], 0)

    def _replicas_by(self, key: str) -> dict[str, int]:
        """Count the unit's other replicas for each value of a metadata key, leaving out the values that have none."""
        state = self._state
        unit = self._spec.name.full
        counts = state._spread_of(self._spec.name.template, key)
        if unit in state.where and unit in state.units:
            counts = dict(counts)
            domains = state._domains_of(key)[0]
            for machine in state.where[unit]:
                if machine in domains:
                    add_count(counts, domains[machine], -1)
        return counts

    # -- the search --------------------------------------------------------------------------

    def _emptiest_first(self) -> Iterator[str]:
        """Do the work of :meth:`_search` for a unit that is only counted, which usually takes no rank at all."""
        is_exact = True
        yielded: set[str] = set()
        for machine in self._state.by_load():
            is_exact = self.is_sound(machine)
            if not is_exact:
                break
            yielded.add(machine)
            yield machine
        if not is_exact:
            for machine in self._search():
                if machine not in yielded:
                    yield machine

    def _search(self) -> Iterator[str]:
        """Always advance in the class with the lowest bound, and yield the machines that are below all bounds."""
        state = self._state
        holders = self._leading_holders()
        # The index counts the unit among the replicas of its own machine, so that position is no bound.
        early = {machine for machine in state.where.get(self._spec.name.full, ()) if machine in state.machines}
        early.update(holders or ())
        ranks = sorted([self.rank(machine) for machine in early])
        classes = state.ordered(self._figure, self._template).items()
        unstarted = [self._walk(among, positions, early, holders is not None) for among, positions in classes]
        walks: list[tuple[Rank, Iterator[tuple[Rank, Rank]]]] = []
        while unstarted or walks:
            walk = unstarted.pop() if unstarted else heappop(walks)[1]
            step = next(walk, None)
            if step is not None:
                heappush(ranks, step[0])
                heappush(walks, (step[1], walk))
            while ranks and not unstarted and (not walks or ranks[0] <= walks[0][0]):
                yield heappop(ranks).machine

    def _walk(
        self, among: MachineClass, positions: Iterable[Position], skipped: set[str], are_holders_ranked: bool
    ) -> Iterator[tuple[Rank, Rank]]:
        """Yield the rank of each machine of a class, with the bound for those that follow.

        It takes one round for each number of replicas that a failure domain has, lowest first.
        """
        best_fits: tuple[int, int] | None = None
        for level in self._domain_levels(among):
            postponed: list[Position] = []
            for position in positions:
                machine = position[3]
                if machine in skipped:
                    continue
                if self._replicas_near(machine) > level:
                    postponed.append(position)
                    continue
                rank = self.rank(machine)
                if rank.replicas > position[0]:
                    self._state.note_detour(self._template)
                if best_fits is None and (rank.memory != FITS or rank.claims != FITS):
                    best_fits = self._best_fits(among)
                yield rank, self._bound(position, level, best_fits or (FITS, FITS), are_holders_ranked)
            positions = postponed

    def _domain_levels(self, among: MachineClass) -> list[int]:
        if not self._by_domain:
            return [0]
        domains = self._state._domains_in(self._domain_key, among)
        levels = [count for domain, count in self._by_domain.items() if domain in domains]
        if len(levels) < len(domains):
            levels.append(0)
        return sorted(set(levels))

    def _leading_holders(self) -> list[str] | None:
        """Return the machines that their image may put ahead of one without replicas, or None if they are many."""
        found: list[str] = []
        for machine in self._holders:
            if machine in self._state.machines and (self._is_service_down or not self._replicas_on(machine)):
                found.append(machine)
                if len(found) > _HOLDERS_MAX:
                    return None
        return found

    def _best_fits(self, among: MachineClass) -> tuple[int, int]:
        """Return the best values of ``memory`` and ``claims`` that any machine of a class has."""
        state = self._state
        largest = state.most(Figure.SIZE, among)
        memory = FITS
        if self._need.used > state.most(Figure.SPARE, among):
            memory = max(_fit(self._need.used, state.most(Figure.UNUSED, among), largest), TIGHT)
        if not self._is_sized:
            return memory, FITS
        return memory, _fit(self._need.claimed, state.most(Figure.UNCLAIMED, among), largest)

    def _bound(self, position: Position, level: int, fits: tuple[int, int], are_holders_ranked: bool) -> Rank:
        """Return the best rank that a machine at or after a position of the index could have."""
        replicas, share, units, machine, _ = position
        site = self.of_site(machine)
        lacks_image = bool(self._holders) and are_holders_ranked and (self._is_service_down or not replicas)
        return Rank(
            is_quarantined=False,
            has_failed=False,
            is_avoided=False,
            missed_affinity=0,
            spread=replicas if self._must_spread else level,
            changes_architecture=False,
            memory=fits[0],
            far_from_storage=site.far_from_storage,
            far_from_data=site.far_from_data,
            prolongs_outage=lacks_image and self._is_service_down,
            site_replicas=site.site_replicas,
            replicas=replicas,
            claims=fits[1],
            is_outdated=self._is_outdated(self._state.machines[machine]),
            lacks_image=lacks_image,
            share=share,
            units=units,
            machine=machine,
        )
