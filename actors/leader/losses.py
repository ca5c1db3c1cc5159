"""Lost machines: how long each has been lost, and the brake, which holds units in place while many are."""

from __future__ import annotations

import logging
import math
from collections.abc import Set as AbstractSet

from fleet.cluster.leases import LEASE_S
from fleet.records import MACHINES, MachineRecord
from fleet.scheduling import placement
from fleet.scheduling.cold_start import ColdStart, Returns
from fleet.scheduling.impairments import Impairment, lacks_engine, lacks_storage

from .view import View

logger = logging.getLogger("argosy.scheduler")

#: Machines lost within this many seconds count as lost at once.
BRAKE_WINDOW_S = 30.0


class Losses:
    """The machines that have no lease, as observed by the leader of one term."""

    def __init__(self, returns: Returns | None = None) -> None:
        self.braking = False
        self._cold_start = ColdStart(returns or Returns())
        self._inherited: set[str] = set()  # those that were lost before this term, and have not been back since
        self._since: dict[str, float] = {}  # by machine, monotonic; -inf: before this host led
        self._impaired_since: dict[tuple[str, Impairment], float] = {}  # by live machine, and by what it lacks
        self._has_polled = False
        self._together: set[str] = set()  # the losses that engaged the brake
        self._of_outages: set[str] = set()  # those of them that are still lost, also after its release
        self._now = 0.0

    def note(self, view: View, now: float) -> None:
        """Note which of the known machines are lost."""
        self._now = now
        lost = view.lost
        self._of_outages &= lost
        self._cold_start.awaited &= lost
        self._inherited = self._inherited & lost if self._has_polled else set(lost)
        self._since = {machine: since for machine, since in self._since.items() if machine in lost}
        for machine in lost - self._since.keys():
            is_old = not self._has_polled and not view.has_place(machine)  # another leader moved its units
            self._since[machine] = -math.inf if is_old else now
        self._impaired_since = {
            (machine, lacks): self._impaired_since.get((machine, lacks), now)
            for machine in view.impaired
            for lacks in (lacks_engine, lacks_storage)
            if lacks(view.placements.machines[machine])
        }
        self._has_polled = True

    @property
    def are_recent(self) -> bool:
        """Whether more machines may be lost whose leases have not ended yet."""
        return self.braking or any(self._now - since < LEASE_S for since in self._since.values())

    def brake(self, view: View, silent: AbstractSet[int]) -> None:
        """Engage or release the brake; ``silent``: leases that were not renewed lately.

        Machines that fail together lose their leases within the time between two renewals, not at once.
        """
        recent = {m for m, since in self._since.items() if self._now - since < BRAKE_WINDOW_S or m in self._together}
        quiet = sum(item.lease in silent for item in view.alive.values()) if silent else 0
        count, known = len(recent) + quiet, len(recent) + len(view.alive)
        braking = placement.brake(count, known)
        if braking and not self.braking:
            logger.error("%d of %d machines are lost at once: nothing is moved until enough are back", count, known)
        self.braking = braking
        self._together = recent if braking else set()
        self._of_outages |= self._together
        if braking:
            self._cold_start.hold(recent, self._now)
        else:
            self._cold_start.proceed(recent, recent & self._inherited, len(view.alive), self._now)

    def is_awaited(self, machine: str) -> bool:
        """Whether units wait for a machine that went down with most others, because those are still returning."""
        return machine in self._cold_start.awaited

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
