"""The part of the scheduler that works on every voter: it loads the view, and answers questions about it."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice
from typing import Any, ClassVar

from argosy_core.rules.apps.records import APPS
from argosy_core.rules.apps.restore_record import RESTORES
from argosy_core.rules.cluster.geography import GEOGRAPHY
from argosy_core.rules.cluster.grace import PAST_STALLS
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.deploy.arrivals import Findings, SecondTest
from argosy_core.rules.figures.board import Board
from argosy_core.rules.images.holders import HOLDERS
from argosy_core.rules.ingress.pauses import PAUSES
from argosy_core.rules.ingress.records import ROUTES
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import (
    ALIVE,
    DONE,
    LAST_VOLUME_OPERATION,
    MACHINES,
    MOVES,
    ORDERS,
    PLACES,
    REACTED,
    REBALANCE,
    ROLLOUTS_OF_RELEASES,
    SECRETS,
    STATES,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
)
from argosy_core.rules.scheduling.site_brake import BRAKE_RELEASE
from argosy_core.rules.steering import records as steering
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.storage.snapshots import SNAPSHOTS
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.unitfile import parser
from kernel.actor import Ref, handles

from ...ports import Ports
from ..leader_actor import LeaderActor
from .arrivals import arrivals_from
from .forecasts import Forecasts
from .new_jobs import DelayingReboot, delaying_reboot
from .running_work import InterruptedWork, RunningWork
from .successors import UrgentMachines
from .view import View, spec_of

#: The number of keys that are loaded into a new view before the host gets to handle other messages.
READ_KEYS_MAX = 200
#: The maximum number of machines and services whose measured memory is copied into the view at a time.
_MEASUREMENTS_MAX = 200


@dataclass(frozen=True, slots=True)
class Arrivals:
    """Ask the local scheduler how the services are doing that have left a machine, and do not work for sure yet."""

    machine: str
    #: The Unix time at which its drain began.
    since: float


class ViewKeeper(LeaderActor):
    """Mirrors what the scheduler decides from. A subclass applies the changes to the view."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (
        UNITS,
        MACHINES,
        ALIVE,
        PLACES,
        STATES,
        REACTED,
        MOVES,
        ORDERS,
        DONE,
        REBALANCE,
        VOLUMES,
        VOLUME_OPERATIONS,
        LAST_VOLUME_OPERATION,
        REPLICATED,
        CLUSTER,
        SNAPSHOTS,
        STALLS,
        APPS,
        RESTORES,
        PAST_STALLS,
        REACH,
        HOLDERS,
        GEOGRAPHY,
        BRAKE_RELEASE,
        ROLLOUTS_OF_RELEASES,
        ROUTES,
        PAUSES,
        steering.HOLDER,
        SECRETS,
    )
    STANDS_BY: ClassVar[bool] = True

    def __init__(self, ports: Ports, raft_ref: Any, collector: Ref | None) -> None:
        super().__init__(ports, raft_ref)
        #: The actor that receives the machines' usage reports, if this host has one.
        self._collector = collector
        self._view: View | None = None
        #: Whether the view is still being loaded.
        self._is_reading = False
        self._forecasts = Forecasts()
        #: The times of the drains about which somebody has asked.
        self._tests: dict[Arrivals, SecondTest] = {}

    def on_mirror_ready(self) -> None:
        """Discard the view, because a mirror was loaded anew, and build a new one once all mirrors are complete."""
        self._view = None
        if self.is_mirrored:
            parser.make_room(len(self.items(APPS)))
            view = View(self.items, spec_of, self._ports.clock.wall(), True)  # True: load the units gradually
            self._view = view
            self.start_task(self._read_view(view))

    async def _read_view(self, view: View) -> None:
        """Load a new view in small batches, so that the event loop stays responsive.

        Loading is abandoned if the view is replaced in the meantime.
        """
        self._is_reading = True
        while self._view is view and not view.read_more(READ_KEYS_MAX):
            await self.sleep(0)
        if self._view is view:
            self._is_reading = False
            self._on_view_loaded()

    def _on_view_loaded(self) -> None:
        """React to a new view that is complete."""

    def _take_measurements(self) -> None:
        """Copy changes of the measured memory into the view. They cause no pass, since an estimate moves no unit."""
        board: Board | None = self._collector.view if self._collector is not None else None
        if self._view is not None and board is not None:
            for _ in islice(self._view.measurements.steps(board.estimates), _MEASUREMENTS_MAX):
                pass

    @handles(UrgentMachines)
    def _on_urgent_machines(self, _: UrgentMachines) -> list[str]:
        """Reply with the machines whose units may be waiting for an image on another."""
        if self._view is None or self._is_reading:
            return []
        return self._forecasts.urgent_machines(self._view)

    @handles(InterruptedWork)
    def _on_interrupted_work(self, message: InterruptedWork) -> list[str] | None:
        """Reply with the work that needs a machine, or with None while the view is being loaded."""
        if self._view is None or self._is_reading:
            return None
        work = RunningWork(self._view)
        if message.is_automatic:
            return work.awaited_by(message.machine)
        if message.units:
            return work.jobs_of(message.units) + work.starts_on(message.machine, message.units)
        return work.interrupted_by(message.machine)

    @handles(DelayingReboot)
    def _on_delaying_reboot(self, message: DelayingReboot) -> str | None:
        """Reply with the machine for which a backup should wait, or with None while the view is being loaded."""
        if self._view is None or self._is_reading:
            return None
        self._view.begin(self._ports.clock.wall())
        return delaying_reboot(self._view, message.unit)

    @handles(Arrivals)
    def _on_arrivals(self, message: Arrivals) -> Findings | None:
        """Reply with the services that do not work yet, or with None while the view is being loaded."""
        if self._view is None or self._is_reading:
            return None
        view = self._view
        self._tests = {key: test for key, test in self._tests.items() if key.machine in view.machines.draining}
        test = self._tests.setdefault(message, SecondTest())
        return test.follow(arrivals_from(view, message.machine, message.since), self.now())
