"""Brings the image of each service to the machine that would run it next, so that a move waits for no download.

The scheduler says which machines those are (``../scheduling/successors.py``), and
``argosy_core/rules/images/standby.py`` decides which of them fetch. This actor asks the machines, and stores who has
each image, and which units of a drain must still wait. The standby of an only voter gets the image of every unit,
because a takeover may bring it all of them.
"""

from __future__ import annotations

import logging
from collections import defaultdict, deque
from collections.abc import Callable, Collection
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.apps.records import APPS
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.images.holders import HOLDERS, ImageHolders
from argosy_core.rules.images.standby import RETRY_S_MAX, Need, Purpose, Standby, with_images
from argosy_core.rules.records import ALIVE, MACHINES, ORDERS, MachineRecord, key_of, name_in
from argosy_core.store import commands
from argosy_core.store.store import Item, Store
from kernel.actor import Ref
from transport.router import Router

from ...images.messages import UNAVAILABLE
from ...images.takeover import image_uses
from ...ports import Ports
from ...replica.messages import Query, ReplicaStatus, Status
from ..leader_actor import LeaderActor, Round, Transaction
from ..scheduling.inventory import orders
from ..scheduling.successors import Forecast, Successors, UrgentMachines
from .standby_requests import Fetched, StandbyRequests

logger = logging.getLogger("argosy.images")

#: Seconds between two steps of the sweep over all machines, and between rounds while a unit is about to move.
ROUND_S = 5.0
_URGENT_ROUND_S = 1.0
#: Seconds between two sweeps in a cluster of one machine, which has nowhere to put a spare.
_LONE_SWEEP_S = 60.0
#: Seconds between two readings of all units for a takeover.  A release does not wait for the next.
_TAKEOVER_S = 30.0
#: The longest time until a pull that has failed is repeated.
RETRY_S = RETRY_S_MAX
#: The units that one step of the sweep examines, and the least number that a machine counts for.
SEARCHED_MAX = 500
_MACHINE_UNITS = 10
#: In a cluster of up to so many machines, each is asked for every image.
_SMALL_MACHINES_MAX = 16
#: The most machines that one round asks, and the most spare images that are downloaded at once.
_ASKED_MAX = 100
_SPARES_MAX = 10
#: Seconds for which the record of an image outlasts the last sweep that has found a unit with it.
_KEPT_S = 3600.0
#: The most records in one transaction.
_WRITES_MAX = 50
_SCHEDULER_S = 5.0


class StandbyImages(LeaderActor):
    """Each machine downloads one spare image at a time, and beside it one for a unit that is about to move."""

    PREFIXES = (HOLDERS, MACHINES, ALIVE, ORDERS, APPS)
    gather_s = 0.05

    def __init__(self, machine: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._requests = StandbyRequests(self, machine, router)
        #: The machine of each download, and whether it is urgent.
        self._fetching: set[tuple[str, bool]] = set()
        self.on_lead()

    def on_lead(self) -> None:
        """Forget everything but the stored records."""
        self._images: dict[str, Standby] = {}
        #: The images whose records may differ from the stored ones, or have receivers.
        self._touched: set[str] = set()
        self._unswept: deque[str] = deque()
        self._sweep_began = self._sweep_at = self._ports.clock.monotonic()
        #: The machines whose units are waiting for a spare, and are examined again when a download ends.
        self._unfinished: list[str] = []
        self._urgent: set[tuple[str, str]] = set()
        self._for_takeover: list[Need] = []
        self._takeover_at = self._sweep_at

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """A drain must not wait for the next round, nor a new release in a small cluster."""
        if key.startswith(ORDERS) and orders(item).drain != orders(before).drain:
            self.wake()
        elif key.startswith((APPS, ALIVE)) and len(self.items(ALIVE)) <= _SMALL_MACHINES_MAX:
            self._sweep_at = min(self._sweep_at, self._ports.clock.monotonic() + _URGENT_ROUND_S / 2)
            self._takeover_at = min(self._takeover_at, self._sweep_at)
            self.wake(_URGENT_ROUND_S)

    async def reconcile(self) -> Round:
        """Find the next machines of some units, ask them what they have, and let them fetch what they lack."""
        try:
            forecasts = await self._forecasts()
            await self._read_takeover()
        except UNAVAILABLE:  # The scheduler is being restarted.
            return Round(again_s=_URGENT_ROUND_S)
        needs = self._for_takeover + [need for forecast in forecasts.values() for need in forecast.needs]
        self._note_urgent(needs)
        await self._check(needs)
        if not self.may_decide:
            return Round(again_s=_URGENT_ROUND_S)
        self._update_records(needs)
        changed = self._changed_records()
        unfinished = dict[str, None]()
        for need in needs:
            if need.image in changed:  # The scheduler may choose another machine once it knows the change.
                unfinished[need.source] = None
            elif machine := self._standby(need.image).next_machine(need, self._may_take_units):
                unfinished[need.source] = None
                self._begin_fetch(need, machine)
        self._unfinished = list(unfinished)[:_SPARES_MAX]
        transactions = self._writes(changed)
        drains = {machine: forecast.needs for machine, forecast in forecasts.items() if forecast.holds_drain}
        for machine, drain_needs in drains.items():
            if not any(need.image in changed for need in drain_needs):
                transactions += self._drain_writes(machine, drain_needs)
        return Round(transactions, _URGENT_ROUND_S if drains else ROUND_S)

    # -- facts --------------------------------------------------------------------------------------

    async def _forecasts(self) -> dict[str, Forecast]:
        """Ask about each machine in a turn of its own: those that cannot wait, and the next ones of the sweep."""
        scheduler = self.system.find("scheduler")
        urgent: list[str] = await self.ask(scheduler, UrgentMachines(), _SCHEDULER_S)
        forecasts: dict[str, Forecast] = {}
        for machine in dict.fromkeys([*urgent, *self._unfinished]):
            forecasts[machine] = await self.ask(scheduler, Successors(machine), _SCHEDULER_S)
        now = self._ports.clock.monotonic()
        if now < self._sweep_at:
            return forecasts
        pause_s = _LONE_SWEEP_S if len(self.items(MACHINES)) == 1 else ROUND_S
        self._sweep_at = now + pause_s - self.gather_s
        if not self._unswept:
            self._begin_sweep(now)
        units = 0
        while self._unswept and units < SEARCHED_MAX:
            machine = self._unswept.popleft()
            if machine not in forecasts:
                forecasts[machine] = await self.ask(scheduler, Successors(machine), _SCHEDULER_S)
            units += max(forecasts[machine].units, _MACHINE_UNITS)
        return forecasts

    async def _read_takeover(self) -> None:
        """Find out what the standbys need, if this is the only voter."""
        now = self._ports.clock.monotonic()
        if now < self._takeover_at:
            return
        self._takeover_at = now + _TAKEOVER_S
        status: ReplicaStatus = await self.ask(self.raft_ref, Status(), _SCHEDULER_S)
        standbys = list(filter(self._has_engine, heirs(status.voters, status.learners)))
        uses = await image_uses(self, self._read) if standbys else []
        # A unit that forbids pulling stands for its image only if no other unit allows it.
        by_image = {use.image: use for use in sorted(uses, key=lambda use: use.pull != "never")}
        self._for_takeover = [
            Need(Purpose.TAKEOVER, use.unit, use.content, use.image, status.id, standby)
            for use in by_image.values()
            for standby in standbys
        ]

    async def _read[T](self, function: Callable[[Store], T]) -> T:
        answer: T = await self.ask(self.raft_ref, Query(function), _SCHEDULER_S)
        return answer

    def _begin_sweep(self, now: float) -> None:
        """Queue all live machines, and give up the images that the last sweeps have not found."""
        stored = {name_in(HOLDERS, key) for key in self.items(HOLDERS)}
        for image in stored | self._images.keys():
            standby = self._standby(image)
            if standby.needed_at >= self._sweep_began - _KEPT_S:
                continue
            if image in stored:
                standby.record = ImageHolders()
                self._touched.add(image)
            else:
                del self._images[image]
        self._sweep_began = now
        self._unswept.extend(name_in(ALIVE, key) for key in self.items(ALIVE))

    def _note_urgent(self, needs: list[Need]) -> None:
        urgent = {(need.source, need.image) for need in needs if need.is_urgent}
        for _, image in urgent - self._urgent:
            self._standby(image).start_over()
        self._urgent = urgent

    async def _check(self, needs: list[Need]) -> None:
        """Ask machines for the images that they may have got or lost, as by ``docker image prune``."""
        alive = self.items(ALIVE)
        now = self._ports.clock.monotonic()
        everybody = [name_in(ALIVE, key) for key in alive] if len(alive) <= _SMALL_MACHINES_MAX else []
        asked: dict[str, dict[str, bool]] = defaultdict(dict)
        users = {(need.source, need.image) for need in needs}
        for need in needs:
            standby = self._standby(need.image)
            for machine in standby.due_checks(need, everybody, now):
                if key_of(ALIVE, machine) in alive and (machine in asked or len(asked) < _ASKED_MAX):
                    standby.note_asked(machine, now)
                    asked[machine][need.image] = machine in standby.record.spares and (machine, need.image) not in users
        before = {need.image: self._standby(need.image).record for need in needs}
        stocks = await self._requests.stocks(asked)
        for machine, stock in stocks.items():
            for image in asked[machine]:
                if image in stock.sizes:
                    self._standby(image).note_present(machine)
                elif machine in before[image].machines:  # Otherwise a download may have ended since the answer.
                    self._standby(image).note_deleted(machine, now)
        for need in needs:
            if need.follows_tag and {need.source, need.target} <= stocks.keys() and asked[need.target].get(need.image):
                self._standby(need.image).note_digest(need.target, await self._requests.is_current(need))

    def _standby(self, image: str) -> Standby:
        if image not in self._images:
            self._images[image] = Standby(self._stored(image), self._ports.clock.monotonic())
            self._touched.add(image)
        return self._images[image]

    def _stored(self, image: str) -> ImageHolders:
        item = self.items(HOLDERS).get(key_of(HOLDERS, image))
        return ImageHolders.load(item.value) if item is not None else ImageHolders()

    def _is_known(self, machine: str) -> bool:
        return key_of(MACHINES, machine) in self.items(MACHINES)

    def _has_engine(self, machine: str) -> bool:
        item = self.items(MACHINES).get(key_of(MACHINES, machine))
        return item is not None and bool(MachineRecord.load(item.value).engine)

    def _may_take_units(self, machine: str) -> bool:
        is_drained = orders(self.items(ORDERS).get(key_of(ORDERS, machine))).drain is not None
        return key_of(ALIVE, machine) in self.items(ALIVE) and not is_drained

    def _name(self, machine: str) -> str:
        item = self.items(MACHINES).get(key_of(MACHINES, machine))
        return MachineRecord.load(item.value).name if item is not None else machine

    # -- downloads ----------------------------------------------------------------------------------

    def _begin_fetch(self, need: Need, machine: str) -> None:
        lane = machine, need.is_urgent
        has_turn = need.is_urgent or len(self._fetching) < _SPARES_MAX
        if has_turn and lane not in self._fetching:
            self._fetching.add(lane)
            self.start_task(self._fetch(need, machine))

    async def _fetch(self, need: Need, machine: str) -> None:
        is_wanted = partial(self._may_take_units, machine)  # A former leader has no mirrors, and so gives up.
        standby = self._standby(need.image)
        is_spare = machine in standby.record.spares
        outcome, why = await self._requests.fetch(need, machine, is_wanted, standby.margin(machine), is_spare)
        self._fetching.remove((machine, need.is_urgent))
        self.wake()
        if not self.is_mirrored or not is_wanted():
            return
        standby = self._standby(need.image)
        now = self._ports.clock.monotonic()
        self._touched.add(need.image)
        if outcome is Fetched.DONE:
            standby.note_present(machine, is_spare=not need.is_urgent)
            standby.note_digest(machine, is_current=True)
        elif outcome is Fetched.OWN:
            standby.note_present(machine)
        elif outcome is Fetched.REFUSED:
            if machine not in standby.record.refused:
                logger.warning("%s lacks the image for a move of %s: %s", self._name(machine), need.unit, why)
            standby.note_refused(machine, why, now)
        elif need.is_urgent:
            standby.excuse(machine)
        else:
            standby.note_passed_over(machine, why, now)

    # -- the store ----------------------------------------------------------------------------------

    def _update_records(self, needs: list[Need]) -> None:
        by_image: dict[str, list[Need]] = defaultdict(list)
        for need in needs:
            by_image[need.image].append(need)
        for image, image_needs in by_image.items():
            self._standby(image).update(image_needs, self._is_known, self._ports.clock.monotonic())
        self._touched.update(by_image)
        for image in self._touched:
            standby = self._standby(image)
            receivers = {standby.next_machine(need, self._may_take_units) for need in by_image[image] if need.is_urgent}
            standby.record = replace(standby.record, receivers=tuple(sorted(receivers - {""})))

    def _changed_records(self) -> dict[str, ImageHolders]:
        records = {image: self._standby(image).record for image in sorted(self._touched)}
        changed = {image: record for image, record in records.items() if record != self._stored(image)}
        self._touched = {image for image, record in records.items() if image in changed or record.receivers}
        return changed

    @staticmethod
    def _writes(changed: dict[str, ImageHolders]) -> list[Transaction]:
        steps = []
        for image, record in changed.items():
            key = key_of(HOLDERS, image)
            steps.append(commands.delete(key) if record == ImageHolders() else commands.put(key, record.dump()))
        return [([], steps[first : first + _WRITES_MAX]) for first in range(0, len(steps), _WRITES_MAX)]

    def _drain_writes(self, machine: str, needs: Collection[Need]) -> list[Transaction]:
        """Return the transaction that tells the scheduler and the machine's updater which units must stay."""
        key = key_of(ORDERS, machine)
        item = self.items(ORDERS).get(key)
        order = orders(item)
        if item is None or order.drain is None:
            return []
        waiting: dict[str, str] = {}
        failed: set[str] = set()
        for need in needs:
            standby = self._standby(need.image)
            if need.purpose is not Purpose.DRAIN or not standby.is_lacking(need):
                continue
            waiting[need.unit] = f"{self._name(need.target)} is fetching its image"
            if failure := standby.failure(need, self._may_take_units):
                refused_machine, why = failure
                waiting[need.unit] = f"no other machine can get its image ({self._name(refused_machine)}: {why})"
                failed.add(need.unit)
            for unit in need.follows:
                waiting.setdefault(unit, f"{need.unit} runs beside it, and {waiting[need.unit]}")
            if need.unit in failed:
                failed.update(need.follows)
        drain = with_images(order.drain, waiting, failed, self._ports.clock.wall())
        if drain == order.drain:
            return []
        return [([commands.modified_at(key, item.mod)], [commands.put(key, replace(order, drain=drain).dump())])]
