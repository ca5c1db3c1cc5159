"""What ties units to machines although their files do not name those. Pure.

A unit may have *loose data*, which is in no named volume and so cannot follow it: an unnamed volume of its image, or a
shipped file that it has written. It may publish a port at an address that only some machines have. And its last move
may not be over.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from enum import Enum
from ipaddress import ip_address
from typing import Protocol

from ..records import Move, StateRecord
from ..records.units import Sequel
from ..unitfile.spec import UnitSpec
from ..volumes import loss
from .members import Members, keep

#: Seconds between two checks whether a unit has written to its files, and within which its state reports that.
WRITES_CHECK_S = 3.0
WRITES_REPORTED_S = WRITES_CHECK_S + 1.0
#: The stored state of a unit with loose data contains this. Other states need not be decoded.
_MARK = b'"has_'
#: So does its placement, if the unit waits for that machine.
_PLACE_MARK = b'"has_loose_data":true'


class LooseData(Enum):
    """The kinds of loose data, each with its name and the remedy that keeps it."""

    UNNAMED_VOLUME = (
        "an unnamed volume",
        "deploy the application again, which moves the data into a named volume if the image can be examined",
    )
    WRITTEN_FILE = (
        "a file that it has written",
        "fetch the file into the project with 'argosy app cp' and deploy; if it changes again, mount its folder",
    )

    def __init__(self, noun: str, remedy: str) -> None:
        self.noun = noun
        self.remedy = remedy

    @classmethod
    def of(cls, state: StateRecord) -> LooseData | None:
        """Return the kind that a unit's state reports, if any."""
        if state.has_unnamed_volumes:
            return cls.UNNAMED_VOLUME
        return cls.WRITTEN_FILE if state.has_written_files else None


class Named(Protocol):
    """A machine."""

    @property
    def name(self) -> str:
        """Its name."""


def bound_addresses(spec: UnitSpec) -> list[str]:
    """Return the addresses at which a container publishes ports, apart from those that every machine has."""
    found = []
    for port in spec.container.publish if spec.container is not None and not spec.is_global else ():
        try:
            address = ip_address(port.address) if port.address else None
        except ValueError:
            continue
        if address is not None and not (address.is_loopback or address.is_unspecified):
            found.append(str(address))
    return found


def _awaiting(machine: str) -> str:
    return f"it waits for {machine}, which has its unnamed volume or written file; 'unit unload' gives those up"


class Ties:
    """A part of the scheduler's picture of the cluster."""

    def __init__(self) -> None:
        #: The machine and the kind of each unit's loose data, as its state reports.
        self.loose_data: dict[str, tuple[str, LooseData]] = {}
        #: The machine that each unit waits for if it is lost, as the unit's placement records.
        self.placed_data: dict[str, str] = {}
        #: The last move of each unit for which that has a sequel.
        self.open_moves: dict[str, Move] = {}
        #: The addresses of the machines that report them, including lost ones, and the machines of each address.
        self._addresses: dict[str, tuple[str, ...]] = {}
        self._owners: Members = {}

    def note_state(self, machine: str, unit: str, value: bytes | None) -> None:
        """Apply the stored state of a unit on a machine. None means that it was deleted."""
        if value is not None and _MARK in value and (kind := LooseData.of(StateRecord.load(value))):
            self.loose_data[unit] = machine, kind
        elif unit in self.loose_data and self.loose_data[unit][0] == machine:
            del self.loose_data[unit]

    def note_place(self, machine: str, unit: str, value: bytes | None) -> None:
        """Apply the stored placement of a unit on a machine. None means that it was deleted."""
        if value is not None and _PLACE_MARK in value:
            self.placed_data[unit] = machine
        elif self.placed_data.get(unit) == machine:
            del self.placed_data[unit]

    def note_addresses(self, machine: str, addresses: tuple[str, ...] | None) -> None:
        """Apply the addresses of a machine. None means that it reports none, or was removed."""
        for address in self._addresses.pop(machine, ()):
            keep(self._owners, address, machine, False)
        if addresses is not None:
            self._addresses[machine] = addresses
            for address in addresses:
                keep(self._owners, address, machine, True)

    def home_after(self, sequel: Sequel, units: Iterable[str]) -> str:
        """Return the machine that one of these units is due to return to in this way, or an empty string."""
        moves = (self.open_moves.get(unit) for unit in units)
        return next((move.home for move in moves if move is not None and move.sequel is sequel), "")

    def data_home(self, unit: str) -> str:
        """Return the machine with a unit's loose data, even if a drain has stopped the unit, or an empty string."""
        loose = self._loose_data_of(unit)
        return loose[0] if loose is not None else self.home_after(Sequel.DATA, [unit])

    def _loose_data_of(self, unit: str) -> tuple[str, LooseData] | None:
        """A service that gains or loses its replicas gets a unit of another name, which inherits the written files."""
        if not self.loose_data or unit in self.loose_data:
            return self.loose_data.get(unit)
        former = self.loose_data.get(
            unit.replace("@1.", ".") if "@" in unit else unit.replace(".service", "@1.service")
        )
        return former if former is not None and former[1] is LooseData.WRITTEN_FILE else None

    def explain_data(self, unit: str, alive: Mapping[str, Named]) -> str:
        """Return why loose data keeps a unit, or an empty string. See also :meth:`explain_loss`."""
        if (loose := self._loose_data_of(unit)) is not None and loose[0] in alive:
            machine, kind = loose
            return f"it keeps data in {kind.noun} on {alive[machine].name}; {kind.remedy}"
        if machine := self.home_after(Sequel.DATA, [unit]):
            return _awaiting(alive[machine].name if machine in alive else "a lost machine")
        return ""

    def explain_loss(self, spec: UnitSpec, alive: Container[str]) -> str:
        """Return why a unit waits for a lost machine that has its loose data, or an empty string."""
        machine = self.placed_data.get(spec.name.full)
        if machine is None or machine in alive or loss.is_cache(spec):
            return ""
        return _awaiting("a lost machine")

    def address_refusal(self, spec: UnitSpec, machine: str) -> str:
        """Return the reason if a machine lacks an address to which a unit binds a port, and another one has it."""
        for address in bound_addresses(spec) if machine in self._addresses else ():
            if address in self._owners and machine not in self._owners[address]:
                return f"it lacks the address {address}, to which a port is bound"
        return ""
