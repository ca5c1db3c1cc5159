"""Lost machines: how long each has been lost, and the brake, which holds units in place while many are."""

from __future__ import annotations

import logging
import math
from collections.abc import Set as AbstractSet

from argosy_core.rules.cluster.failure_domains import Location, domains_of
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.records import MACHINES, AliveRecord, MachineRecord
from argosy_core.rules.scheduling import site_brake
from argosy_core.rules.scheduling.cold_start import ColdStart, Returns, RollCall
from argosy_core.rules.scheduling.impairments import Impairment, lacks_engine, lacks_storage
from argosy_core.rules.scheduling.obstacles import Obstacle, ObstacleKind, find_obstacle
from argosy_core.rules.scheduling.site_brake import BRAKE_RELEASE, BrakeRelease
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from argosy_core.store.store import Item

from ..leader_actor import Transaction
from .view import View

logger = logging.getLogger("argosy.scheduler")

#: Machines lost within this many seconds count as lost at once.
BRAKE_WINDOW_S = 30.0
#: Seconds between two searches for a lost site while the brake holds. Each looks at all machines.
_SEARCH_S = 0.9


def _released(view: View) -> set[str]:
    item = view.items(BRAKE_RELEASE).get(BRAKE_RELEASE)
    return set(BrakeRelease.load(item.value).machines) if item is not None else set()


def prune_release(view: View) -> Transaction | None:
    """Return the transaction that ends an administrator's release of the brake for the machines that are back."""
    released = _released(view)
    if released <= view.machines.lost:
        return None
    remaining = tuple(sorted(released & view.machines.lost))
    step = commands.put(BRAKE_RELEASE, BrakeRelease(remaining).dump()) if remaining else commands.delete(BRAKE_RELEASE)
    return [commands.modified_at(BRAKE_RELEASE, view.items(BRAKE_RELEASE)[BRAKE_RELEASE].mod)], [step]


class Losses:
    """The machines that have no lease, as observed by the leader of one term."""

    def __init__(self, returns: Returns | None = None, boot_id: str = "") -> None:
        """``boot_id`` is that of the leader's own machine."""
        self.braking = False
        #: The leases that have not been renewed in this term. The scheduler asks for them if :attr:`needs_roll_call`.
        self.unrenewed: AbstractSet[int] | None = None
        self._returns = returns or Returns()
        self._boot_id = boot_id
        self._cold_start = ColdStart(self._returns)
        self._roll_call: RollCall | None = None  # None until the first pass
        self._inherited: set[str] = set()  # those that were lost before this term, and have not been back since
        self._since: dict[str, float] = {}  # by machine, monotonic; -inf: before this host led
        self._impaired_since: dict[tuple[str, Impairment], float] = {}  # by live machine, and by what it lacks
        self._has_polled = False
        self._together: set[str] = set()  # the losses that engaged the brake
        self._of_outages: set[str] = set()  # those that went down with most others, for as long as they are lost
        self._as_one: set[str] = set()  # the machines of a lost site whose units the others have room for
        self._search_at = -math.inf
        self._now = 0.0

    def note(self, view: View, now: float) -> None:
        """Note which of the known machines are lost."""
        self._now = now
        lost = view.machines.lost
        self._of_outages &= lost
        self._cold_start.awaited &= lost
        self._inherited = self._inherited & lost if self._has_polled else set(lost)
        self._since = {machine: since for machine, since in self._since.items() if machine in lost}
        for machine in lost - self._since.keys():
            is_old = not self._has_polled and not view.has_place(machine)  # another leader moved its units
            self._since[machine] = -math.inf if is_old else now
        self._impaired_since = {
            (machine, lacks): self._impaired_since.get((machine, lacks), now)
            for machine in view.machines.impaired
            for lacks in (lacks_engine, lacks_storage)
            if lacks(view.placements.machines[machine])
        }
        if self._roll_call is None:
            boots = (AliveRecord.load(item.value).boot_id for item in view.machines.alive.values())
            self._roll_call = RollCall(self._returns, now, has_own_lease=self._boot_id in boots)
        self._has_polled = True

    def note_registration(self, machine: str, item: Item, before: Item | None, now: float) -> None:
        """Note a machine's return, unless only its host process has registered again."""
        if before is not None:
            if AliveRecord.load(before.value).boot_id == AliveRecord.load(item.value).boot_id:
                return
            self._returns.rebooted_under_lease_at = now
        self._returns.note(machine, now, is_unnoticed=before is not None or machine in self._missing)

    @property
    def needs_roll_call(self) -> bool:
        """Whether the next decisions depend on :attr:`unrenewed`."""
        return self._roll_call is not None and self._roll_call.is_due(self._now)

    def _call_roll(self, view: View) -> None:
        if self._roll_call is None or self.unrenewed is None or not self.needs_roll_call:
            return
        self._together |= self._missing  # They still count as lost at once, however long the roll call takes.
        lost = {machine for machine, since in self._since.items() if since > -math.inf}
        lost -= _released(view) | self._as_one
        unheard = {machine for machine, item in view.machines.alive.items() if item.lease in self.unrenewed}
        self._roll_call.count(lost, unheard, len(view.machines.alive))

    @property
    def _missing(self) -> AbstractSet[str]:
        return self._roll_call.missing if self._roll_call is not None and self.needs_roll_call else frozenset()

    @property
    def is_cold_start(self) -> bool:
        """Whether most machines were down a moment ago, so that the voters have all their starts to handle."""
        return self._cold_start.is_ongoing or bool(self._missing)

    @property
    def are_recent(self) -> bool:
        """Whether more machines may be lost whose leases have not ended yet."""
        return self.braking or any(self._now - since < LEASE_S for since in self._since.values())

    def brake(self, view: View, silent: AbstractSet[int]) -> None:
        """Engage or release the brake; ``silent``: leases that were not renewed lately.

        Machines that fail together lose their leases within the time between two renewals, not at once.
        """
        self._call_roll(view)
        recent = {m for m, since in self._since.items() if self._now - since < BRAKE_WINDOW_S or m in self._together}
        quiet = sum(item.lease in silent for item in view.machines.alive.values()) if silent else 0
        counted = recent - _released(view)
        self._as_one &= counted
        alive = len(view.machines.alive)
        if site_brake.engages(counted, self._as_one, alive, quiet):
            self._of_outages |= recent
            self._find_lost_site(view, counted)
        braking = site_brake.engages(counted, self._as_one, alive, quiet)
        if braking and not self.braking:
            count = len(counted) + quiet
            known = len(counted) + alive
            logger.error("%d of %d machines are lost at once: nothing is moved until enough are back", count, known)
        self.braking = braking
        self._together = recent if braking else set()
        if braking:
            self._cold_start.hold(recent, self._now)
        else:
            self._cold_start.proceed(recent, recent & self._inherited, alive, self._now)
        self._of_outages |= self._cold_start.awaited

    def _find_lost_site(self, view: View, counted: set[str]) -> None:
        """Count a site or provider as one loss once all its leases have ended, if the other machines have room."""
        if self._now < self._search_at:
            return
        self._search_at = self._now + _SEARCH_S
        state = view.placements
        machines = [*state.machines.values(), *map(view.machines.candidate, view.machines.lost)]
        domains = domains_of({machine.id: Location.of(dict(machine.metadata)) for machine in machines})
        struck = (domain for domain in domains if not counted.isdisjoint(domain.machines))
        site = counted & site_brake.largest_lost_domain(view.machines.lost, struck)
        units = (unit for machine in view.machines.lost for unit in view.places.by_machine.get(machine, ()))
        if len(site) > max(len(self._as_one), 1) and not site_brake.shortage(units, view.machines.lost, state):
            logger.warning("%d lost machines are a whole site or provider, and count as one loss", len(site))
            self._as_one = site

    def obstacle(self, view: View, spec: UnitSpec) -> Obstacle | None:
        """Return what keeps a unit from being placed, which is the brake if only that holds it on a lost machine."""
        is_tied = spec.machine_id or view.placements.volumes.fixed(spec)
        if self.braking and spec.name.full in view.places.placed and not is_tied:
            return Obstacle(ObstacleKind.BRAKE)
        return find_obstacle(spec, view.placements)

    def is_awaited(self, machine: str) -> bool:
        """Whether units wait for a machine that went down with most others, because those are still returning."""
        return machine in self._cold_start.awaited or machine in self._missing

    def is_expected(self, view: View, machine: str) -> bool:
        """Whether a lost machine is probably booting: it has shut down, or went down with most others."""
        item = view.kept(MACHINES, machine)
        if item is None:
            return False
        if machine in self._of_outages or MachineRecord.load(item.value).shuts_down:
            return True
        return view.have_all_returned(item.mod, self.age(machine) + BRAKE_WINDOW_S)  # no leader saw that outage

    def are_pending(self, view: View) -> bool:
        """Whether units wait for lost machines to return, or to be given up."""
        return self.braking or any(view.has_place(machine) for machine in self._since)

    def holds(self, machine: str, impairment: Impairment, patience_s: float) -> bool:
        """Whether a machine has an impairment, and the brake or a patience such as LostAfter= keeps units on it."""
        since = self._impaired_since.get((machine, impairment))
        return since is not None and (self.braking or self._now - since < patience_s)

    def age(self, machine: str) -> float:
        """Seconds since a machine was lost; 0 for one that is not known to be."""
        return self._now - self._since.get(machine, self._now)
