"""What a voter needs around it when its agents exist only as records."""

from __future__ import annotations

import itertools
import math
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from actors.figures.collector import COLLECTOR, REPORT
from actors.operator.command import Command
from actors.operator.verbs.deploy import FETCH_HERE
from actors.operator.verbs.image import STOCK_HERE, Stock
from actors.operator.verbs.monitoring.trouble import CLOCK_HERE
from actors.replica.messages import KeepAlive
from actors.store_client import StoreClient
from argosy.drivers.images.layers import LayerFiles
from argosy.drivers.machine.threads import report
from argosy_core.rules.figures.board import Report, encode_units, interval_s
from argosy_core.rules.figures.memory import MemoryGauge
from argosy_core.rules.figures.port import Measurement
from argosy_core.rules.records import PLACES, PlaceRecord, key_of, names_in
from argosy_core.store import commands
from argosy_core.store.store import Item, prefix_end
from kernel.actor import Ref, handles
from kernel.errors import Failed
from kernel.ports.protocols import Clock
from tests.sim.images.yard import SimEngine

from ..cores.timeline import Loop
from ..fleets.hollow_ports import HollowMeter
from .machines import Machine

#: Seconds between two renewals of all leases, and between two batches of usage reports.
_RENEW_S = 2.0
_REPORT_S = 0.25


class Agents(StoreClient):
    """Acts for all agents, on the voter's own event loop. It starts each placed container at once."""

    def __init__(self, machines: list[Machine], clock: Clock, raft_ref: Ref) -> None:
        super().__init__(raft_ref)
        self.alive = {machine.id: machine for machine in machines}
        #: The number of containers that have been reported as running.
        self.started = 0
        #: The commands that it could not answer, by verb.
        self.refused = Counter[str]()
        self._clock = clock
        self._reporters = itertools.cycle(machines)
        self._reports: dict[str, dict[str, object]] = {}

    def on_start(self) -> None:
        """Follow the placements, renew the leases, and report invented usage."""
        self.mirror_fleet(PLACES, lambda _: None, self._on_placement)
        self.every(_RENEW_S, self._renew)
        self.every(_REPORT_S, self._report)

    def _renew(self) -> None:
        leases = [machine.lease for machine in self.alive.values()]
        self.ask_then(self.raft_ref, KeepAlive(leases), _RENEW_S, lambda *_: None)

    def _on_placement(self, key: bytes, item: Item | None, before: Item | None) -> None:
        machine, unit = names_in(PLACES, key)
        if item is not None:
            place = PlaceRecord.load(item.value)
            writes = list(self.alive[machine].reports(unit, place, item.create))
            self.propose(commands.txn([], writes), partial(self._on_written, place), timeout=math.inf)
            self._reports.pop(machine, None)

    def _on_written(self, place: PlaceRecord, _: object, error: BaseException | None) -> None:
        self.started += place.launched and error is None

    def _report(self) -> None:
        count = math.ceil(len(self.alive) * _REPORT_S / interval_s(len(self.alive)))
        for machine in itertools.islice(self._reporters, count):
            if machine.id not in self.alive:
                continue
            if machine.id not in self._reports:
                HollowMeter(partial(self.units_on, machine.id)).measure((), partial(self._keep_sample, machine.id))
            arguments = self._reports[machine.id] | {"sent": self._clock.wall()}
            self.system.find(COLLECTOR).tell(Command(REPORT, arguments))

    def _keep_sample(self, machine: str, sample: Measurement, _: None) -> None:
        memory = msgspec.msgpack.encode(MemoryGauge().read(sample))
        usage = Report(machine, 0.0, sample.machine, encode_units(sample.units), memory)
        self._reports[machine] = msgspec.to_builtins(usage, builtin_types=(bytes,))

    def units_on(self, machine: str) -> list[str]:
        """Return the units that are placed on a machine."""
        prefix = key_of(PLACES, machine, "")
        return [names_in(PLACES, key)[1] for key, _ in self.raft_ref.view.store.range(prefix, prefix_end(prefix))]

    @handles(Command)
    def _on_command(self, command: Command) -> object:
        """Every machine has every image."""
        if command.verb == FETCH_HERE.name:
            return ""
        if command.verb == STOCK_HERE.name:
            return msgspec.to_builtins(Stock(dict.fromkeys(command.args["images"], 2**25)))
        if command.verb == CLOCK_HERE.name:
            return self._clock.wall()
        self.refused[command.verb] += 1
        raise Failed(f"a generated machine does not answer {command.verb}")


class _Layers(LayerFiles):
    def __init__(self, folder: Path, blobs: dict[str, int]) -> None:
        super().__init__(folder)
        self._blobs = blobs

    def sizes(self) -> dict[str, int]:
        return dict(self._blobs)


class Images:
    """The image port of a voter that claims to have these blobs, and has no files."""

    is_used = True

    def __init__(self, folder: Path, blobs: dict[str, int], loop: Loop) -> None:
        self.layers = _Layers(folder, blobs)
        self.engine = SimEngine()
        self._loop = loop

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Do the work in the next turn of the event loop."""
        self._loop.call_soon(partial(report, work, done))

    def serve(self, deliver: object) -> None:
        """No engine downloads anything."""

    def on_shortage(self, clean: Callable[[], None]) -> None:
        """The disk never fills."""
