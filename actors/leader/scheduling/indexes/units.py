"""The scheduler's indexes of what unit files say. With them, a phase finds its units without reading all files."""

from __future__ import annotations

from collections import Counter

from argosy_core.rules.records import UnitRecord
from argosy_core.rules.scheduling.members import Members, keep
from argosy_core.rules.scheduling.ties import bound_addresses
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes.usage import asked_for

from ....stored_units import StoredUnits


def _mark(units: set[str], unit: str, belongs: bool) -> None:
    if belongs:
        units.add(unit)
    else:
        units.discard(unit)


class KindIndex:
    """The units that need special treatment. A unit can be in several sets, and one without a spec is in none."""

    def __init__(self) -> None:
        #: The units whose files name other units as dependencies.
        self.related: set[str] = set()
        #: The units that follow others to their machines (``MachineOf=``).
        self.followers: set[str] = set()
        #: The containers of ``app run``.
        self.one_offs: set[str] = set()
        #: The units that run on every suitable machine.
        self.globals: set[str] = set()
        #: The units whose ends matter: they may complete, move after a failure, or bind particular addresses.
        self.watched: set[str] = set()

    def update(self, unit: str, spec: UnitSpec | None) -> None:
        """Note that a unit has another spec, or none."""
        _mark(self.related, unit, spec is not None and bool(spec.related))
        _mark(self.followers, unit, spec is not None and bool(spec.machine_of))
        _mark(self.one_offs, unit, spec is not None and bool(spec.one_off))
        _mark(self.globals, unit, spec is not None and spec.is_global)
        may_end = spec is not None and (spec.is_job or spec.may_complete)
        _mark(self.watched, unit, may_end or (spec is not None and bool(spec.reschedule or bound_addresses(spec))))


class VolumeUserIndex:
    """The units whose files name volumes, whether they are placed or not."""

    def __init__(self) -> None:
        #: By volume, the units that mount it or ask for a kind of storage for it.
        self.by_volume: Members = {}
        #: The units that ask for a kind of storage (``VolumeStorage=``).
        self.asking: set[str] = set()

    def note(self, unit: str, spec: UnitSpec | None, is_user: bool) -> None:
        """Add a unit to the users of the volumes in a spec, or remove it. An old spec must be removed first."""
        if spec is not None and (spec.volumes or spec.volume_storage):
            _mark(self.asking, unit, is_user and bool(spec.volume_storage))
            for volume in {*spec.volumes, *asked_for(spec)}:
                keep(self.by_volume, volume, unit, is_user)


class TimerIndex:
    """The services that timers start."""

    def __init__(self, stored: StoredUnits, units: dict[str, UnitRecord]) -> None:
        self._stored = stored
        self._units = units
        #: By timer with a readable file, the service that it starts. An alias is replaced by the service's own name.
        self.targets: dict[str, str] = {}
        #: How often each service occurs in ``targets``. A service without a timer has no entry, and counts as 0.
        self.counts = Counter[str]()

    def update(self, unit: str) -> set[str]:
        """Apply a change of any unit. For a timer, return the services that it started before and starts now."""
        if not unit.endswith(".timer"):
            return set()
        before = self.targets.pop(unit, "")
        now = ""
        if unit in self._units:
            try:
                now = self._stored.canonical(parser.load_timer(unit, self._units[unit].content).unit)
            except ValueError:  # Files are checked when they are submitted, but another version may have accepted it.
                pass
        if now:
            self.targets[unit] = now
            self.counts[now] += 1
        if before:
            self.counts[before] -= 1
            if not self.counts[before]:
                del self.counts[before]
        return {before, now} - {""}
