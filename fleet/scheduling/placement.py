"""Placement: which machine a unit runs on.

A machine that breaks a hard rule is refused, with a reason.  Of the others, the one with the fewest units is
chosen, then the lowest id, as in CoreOS's fleet, unless the unit has preferences (Affinity=, Spread=,
Placement=pack) or reserves resources (Cpu=, Memory=).  Pure: the same answer for the same input.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, MutableMapping
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace
from sortedcontainers import SortedList

from ..container import devices
from ..ingress.records import UNIT as _INGRESS
from ..network import attachments
from ..records import PlannedMove
from ..records.machines import Devices
from ..sizes import format_size
from ..storage.daemons import STORAGE_UNITS
from ..unitfile.native import needs_systemd
from ..unitfile.spec import UnitSpec
from ..volumes.neighbours import Neighbours
from ..volumes.usage import Links, Volumes
from . import globs, platforms
from .host_ports import HostPort, first_conflict, fixed_ports
from .load import Load
from .members import Members, keep
from .specs import Specs

#: If more than this share of the machines is lost at once, the network is probably at fault: no unit moves.
BRAKE_SHARE = 0.5
#: A unit may displace others whose Priority= is lower by at least this much.
PREEMPT_BY = 10
#: How many instances of a template must wait before a machine gets several in a row, and how many it gets at most.
SERIES_FROM, SERIES_MAX = 1_000, 40
#: The number of templates whose machines are remembered for Spread=.
_TEMPLATES_MAX = 4_096
#: The key that stands for a machine's name in Spread= and Affinity=.
MACHINE_KEY = "machine"
#: Why a machine takes no units except those whose data it has.
CANNOT_WRITE = "it cannot write to its disk"
#: Why a machine is refused for a container, and the advice when all are.
NO_ENGINE = "it has no engine for containers"
NO_ENGINE_ANYWHERE = (
    "no machine has an engine for containers: install Docker on one (Debian: apt-get install docker.io), "
    "or name its engine with the key engine of its configuration"
)
#: The detected property of the machines that are not agents.
STORE_FACT = "argosy.store"


class Choice(NamedTuple):
    """The machine that was chosen for a unit, empty if there is none, and why others were refused."""

    machine: str
    refusals: dict[str, str]


class Eviction(NamedTuple):
    """A machine where room can be made (empty: none), and the units that must leave it, unless enough are leaving."""

    machine: str
    victims: list[str]


@dataclass(frozen=True, slots=True)
class Candidate:
    """A machine that may take units."""

    id: str
    name: str
    metadata: tuple[tuple[str, str], ...] = ()
    #: whether it has a container engine, or containers; and the engine's version (None: unknown, empty: no answer)
    has_engine: bool = True
    engine_version: str | None = None
    architecture: str = ""
    systemd: str = ""
    #: what runs its units, ``systemd`` or ``built-in``; empty if its version does not report that
    supervisor: str = ""
    #: processors and bytes that units may reserve; 0: unknown, so there is no limit
    cpus: float = 0.0
    memory: int = 0
    #: whether it is drained and takes no units
    draining: bool = False
    #: whether it was lost repeatedly, so that others are preferred
    flapping: bool = False
    #: whether its disk is full or fails
    cannot_write: bool = False
    #: when its drain began, and when that stops the units that are left, in seconds since 1970
    drain_since: float = 0.0
    drain_deadline: float = 0.0
    #: see :data:`fleet.network.attachments.READY`
    network: str = attachments.READY
    #: whether it has a copy of the store: it is no agent
    has_store: bool = False
    #: whether it is stopping its units for a reboot or a power-off
    shuts_down: bool = False
    #: why it cannot mount replicated volumes; empty if it can
    cannot_mount: str = ""
    #: whether it is up, but its host process does not answer
    is_stalled: bool = False
    #: None if it does not report them
    devices: Devices | None = None
    #: where its ingress listens, if it runs one
    ingress_ports: tuple[int, ...] = ()
    #: whether it is known to run only the programs of its own architecture
    lacks_emulator: bool = False
    #: how many containers with ``.network`` files it has addresses for; 0: there is no known limit
    addresses: int = 0

    @property
    def facts(self) -> dict[str, str]:
        """Its metadata, merged over its name and its detected properties."""
        found = {"architecture": self.architecture, "engine": self.engine_version or "", "systemd": self.systemd}
        found[STORE_FACT] = "yes" * self.has_store
        return {MACHINE_KEY: self.name, **{key: value for key, value in found.items() if value}, **dict(self.metadata)}


@dataclass(slots=True)
class Placements:
    """The machines, the units with their rules, and which unit is where."""

    machines: dict[str, Candidate] = field(default_factory=dict)
    units: MutableMapping[str, UnitSpec] = field(default_factory=dict)
    #: the machines of each unit; several only for global units
    where: Members = field(default_factory=dict)
    on: dict[str, set[str]] = field(default_factory=dict)
    #: by machine, units that are stopping there and still use their reservations
    leaving: Members = field(default_factory=dict)
    #: by unit, machines on which it failed lately: others are preferred
    failed_on: dict[str, set[str]] = field(default_factory=dict)
    volumes: Volumes = field(default_factory=Volumes)
    #: seconds since 1970
    now: float = 0.0
    #: computed on first use
    _links: Links | None = None
    #: the units in each pod; computed on first use
    _pods: Members | None = None
    #: (number of units, id) of each machine; computed on first use
    _by_load: SortedList[tuple[int, str]] | None = None
    #: by machine, units whose rules affect others there (Conflicts=, Replaces=); computed on first use
    _binding: dict[str, set[str]] = field(default_factory=dict)
    #: by machine; computed on first use
    _loads: dict[str, Load] = field(default_factory=dict)
    #: computed on first use
    _neighbours: Neighbours | None = None
    #: by application and image, the platforms that the image is known to be available for
    image_platforms: dict[str, dict[str, tuple[str, ...]]] = field(default_factory=dict)
    #: if it is not None, it collects the units that are placed, removed or given another spec
    touched: set[str] | None = None
    #: (reserved share, number of units, id) of each machine, and the same by id; computed on first use
    _by_share: SortedList[tuple[float, int, str]] | None = None
    _shares: dict[str, tuple[float, int, str]] = field(default_factory=dict)
    #: the machines whose entries in those may be wrong
    _resized: set[str] = field(default_factory=set)
    #: by template, at least the machines that have an instance; computed on first use
    _hosts: dict[str, set[str]] = field(default_factory=dict)
    #: by key of Spread=, the value of each machine and the number of different values; computed on first use
    _domains: dict[str, tuple[dict[str, str], int]] = field(default_factory=dict)

    def rules(self, unit: str) -> UnitSpec | None:
        """A unit's spec, perhaps with the name of another instance."""
        units = self.units
        return units.shared.get(unit) if isinstance(units, Specs) else units.get(unit)

    def prepare(self, machines: Iterable[str]) -> None:
        """Compute now what a choice among machines would compute from all units; changes then keep it up to date."""
        if self._links is None:
            self._links = Links(self.units.values())
        self._members_of_pods()
        self._of_applications()
        for machine in machines:
            self.load(machine)
            self.binding(machine)

    def forget(self, machine: str) -> None:
        """Free what is kept for a machine that was dropped, and whose units were removed."""
        self.on.pop(machine, None)
        self._loads.pop(machine, None)
        self._binding.pop(machine, None)

    def place(self, unit: str, machine: str) -> None:
        """Count a unit as placed on a machine."""
        here = self.on.setdefault(machine, set())
        if unit in here:
            return
        keep(self.where, unit, machine, True)
        if self.touched is not None:
            self.touched.add(unit)
        if self._by_load is not None and machine in self.machines:
            self._by_load.discard((len(here), machine))
            self._by_load.add((len(here) + 1, machine))
        here.add(unit)
        self._note_change(unit, machine)
        if machine in self._loads:
            self._loads[machine].count(self.rules(unit), 1)
        if machine in self._binding and self._binds(unit):
            self._binding[machine].add(unit)

    def remove(self, unit: str, machine: str) -> None:
        """Count a unit as gone from a machine."""
        here = self.on.get(machine, set())
        if unit not in here:
            return
        keep(self.where, unit, machine, False)
        if self.touched is not None:
            self.touched.add(unit)
        if self._by_load is not None and machine in self.machines:
            self._by_load.discard((len(here), machine))
            self._by_load.add((len(here) - 1, machine))
        here.discard(unit)
        self._note_resized(machine)
        if machine in self._loads:
            self._loads[machine].count(self.rules(unit), -1)
        if machine in self._binding:
            self._binding[machine].discard(unit)

    def set_machine(self, candidate: Candidate) -> None:
        """Add or update a machine."""
        if candidate.id not in self.machines and self._by_load is not None:
            self._by_load.add((len(self.on.get(candidate.id, ())), candidate.id))
        self.machines[candidate.id] = candidate
        self._domains = {}
        self._note_resized(candidate.id)

    def drop_machine(self, machine: str) -> None:
        """Remove a machine; its units are removed one by one."""
        self._domains = {}
        self._note_resized(machine)
        if self.machines.pop(machine, None) is not None and self._by_load is not None:
            self._by_load.discard((len(self.on.get(machine, ())), machine))

    def set_spec(self, unit: str, spec: UnitSpec | None) -> None:
        """Set a unit's rules; None: there is no such unit, or its file cannot be read."""
        before = self.units.get(unit)
        if self.touched is not None:
            self.touched.add(unit)
        if spec is None:
            self.units.pop(unit, None)
        else:
            self.units[unit] = spec
        if self._links is not None and before is not None:
            self._links.remove(before)
        if self._links is not None and spec is not None:
            self._links.add(spec)
        for known, is_member in ((before, False), (spec, True)):
            if self._neighbours is not None and known is not None:
                self._neighbours.count(known, 1 if is_member else -1)
            if self._pods is not None and known is not None and known.container is not None and known.container.pod:
                keep(self._pods, known.container.pod, unit, is_member)
        for machine in self.where.get(unit, ()):
            self._note_change(unit, machine)
            if machine in self._binding:
                self._binding[machine].discard(unit)
                if self._binds(unit):
                    self._binding[machine].add(unit)
            if machine in self._loads:
                self._loads[machine].count(before, -1)
                self._loads[machine].count(spec, 1)

    def by_load(self) -> Iterable[str]:
        """Machines, those with the fewest units first, then by id."""
        if self._by_load is None or len(self._by_load) != len(self.machines):
            self._by_load = SortedList((len(self.on.get(machine, ())), machine) for machine in self.machines)
        for _, machine in self._by_load:  # compiled, a generator expression would list all machines
            yield machine

    def _note_resized(self, machine: str) -> None:
        if self._by_share is not None:
            self._resized.add(machine)

    def _note_change(self, unit: str, machine: str) -> None:
        """Note that a unit on a machine is new there, or has another spec."""
        self._note_resized(machine)
        if self._hosts:
            hosts = self._hosts.get(_template(self, unit))
            if hosts is not None:
                hosts.add(machine)

    def _least_reserved_first(self) -> Iterable[str]:
        """Yield the machines by their reserved share, then by their number of units, then by id."""
        order = self._by_share
        if order is None:
            order = self._by_share = SortedList()
            self._resized = set(self.machines)
        for machine in self._resized.union(self.leaving):
            if machine in self._shares:
                order.remove(self._shares.pop(machine))
            if machine in self.machines:
                self._shares[machine] = (_share(self.machines[machine], self), len(self.on.get(machine, ())), machine)
                order.add(self._shares[machine])
        self._resized = set(self.leaving)  # its changes are not reported
        for _, _, machine in order:
            yield machine

    def _hosts_of(self, template: str) -> set[str]:
        """Return the machines that have an instance of a template, and perhaps some that had one."""
        if template not in self._hosts:
            if len(self._hosts) >= _TEMPLATES_MAX:
                self._hosts = {}
            self._hosts[template] = {machine for machine in self.on if template in self.load(machine).instances}
        return self._hosts[template]

    def _domains_of(self, key: str) -> tuple[dict[str, str], int]:
        """Return each machine's value of a key, and the number of different values."""
        if key not in self._domains:
            values = {machine: candidate.facts.get(key, "") for machine, candidate in self.machines.items()}
            self._domains[key] = (values, len(set(values.values())))
        return self._domains[key]

    def linked(self, spec: UnitSpec) -> set[str]:
        """Live machines on which a unit should create its volumes, so that other units find all of theirs together."""
        if not spec.volumes:
            return {machine for member in self.in_pod(spec) for machine in self.linked(member)}
        if self._links is None:
            self._links = Links(self.units.values())
        return {machine for machine in self._links.machines(spec, self.volumes) if machine in self.machines}

    def beside_application(self, spec: UnitSpec) -> list[str]:
        """Live machines that have the other volumes of a unit's application, or will; the best first."""
        found: list[str] = []
        for wanted in self._of_applications().machines(spec, self.volumes) if self.volumes.fixed(spec) else []:
            found += (
                [wanted] if wanted in self.machines else [m for m, one in self.machines.items() if one.name == wanted]
            )
        return [machine for machine in found if machine not in self.failed_on.get(spec.name.full, ())]

    def _of_applications(self) -> Neighbours:
        if self._neighbours is None:
            self._neighbours = Neighbours()
            for spec in self.units.values():
                self._neighbours.count(spec, 1)
        return self._neighbours

    def in_pod(self, spec: UnitSpec) -> list[UnitSpec]:
        """The containers of a pod; none for any other unit."""
        if spec.container is None or not spec.container.is_pod:
            return []
        members = (self.units[unit] for unit in sorted(self._members_of_pods().get(spec.name.full, ())))
        return [member for member in members if not member.name.is_template]

    def _members_of_pods(self) -> Members:
        if self._pods is None:
            self._pods = {}
            for unit, other in self.units.items():
                if other.container is not None and other.container.pod:
                    keep(self._pods, other.container.pod, unit, True)
        return self._pods

    def pods_of(self, units: Iterable[str]) -> set[str]:
        """The pods that these units are in."""
        containers = (spec.container for unit in units if (spec := self.units.get(unit)) is not None)
        return {inner.pod for inner in containers if inner is not None and inner.pod in self.units}

    def binding(self, machine: str) -> set[str]:
        """Units on a machine whose rules affect which others may run there."""
        if machine not in self._binding:
            self._binding[machine] = {unit for unit in self.on.get(machine, ()) if self._binds(unit)}
        return self._binding[machine]

    def _binds(self, unit: str) -> bool:
        spec = self.rules(unit)
        return spec is not None and bool(spec.conflicts or spec.replaces)

    def reserved(self, machine: str, without: Iterable[str] = ()) -> tuple[float, int]:
        """Processors and bytes that units on a machine reserve, including those that are leaving."""
        load, here, ignored = self.load(machine), self.on.get(machine, set()), set(without)
        cpus, memory = load.cpus, load.memory
        for sign, units in ((1, self.leaving.get(machine, set()) - here - ignored), (-1, ignored & here)):
            for unit in sorted(units):
                spec = self.units.get(unit)
                if spec is not None:
                    cpus += sign * spec.cpu
                    memory += sign * spec.memory
        return cpus, memory

    def load(self, machine: str) -> Load:
        """What the units that are placed on a machine use together."""
        if machine not in self._loads:
            load = self._loads[machine] = Load()
            for unit in self.on.get(machine, ()):
                load.count(self.rules(unit), 1)
        return self._loads[machine]


def refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Why a unit may not run on a machine; empty if it may.

    A unit that is there already may stay, even if the machine is being drained or has less room than before.
    """
    if spec.is_global and spec.name.full in STORAGE_UNITS:  # its copies are here, whatever the machine's state
        return _rules_refusal(spec, machine, state)
    is_here = spec.name.full in state.on.get(machine.id, ())
    if machine.draining and not is_here:
        if state.now >= machine.drain_deadline or not state.volumes.was_stopped(spec, machine.id, machine.drain_since):
            return "it is being drained"
    if machine.cannot_write and not is_here and not state.volumes.is_home(spec, machine.id):
        return CANNOT_WRITE
    if machine.is_stalled and not is_here and not state.volumes.is_home(spec, machine.id):
        return "its host process is stalled"
    if machine.shuts_down and not is_here and not state.volumes.is_home(spec, machine.id):
        return "it is shutting down"
    if spec.container is not None and machine.has_engine and machine.engine_version == "" and not is_here:
        return "its engine for containers does not answer"
    if machine.cannot_mount and state.volumes.mounts(spec) and not state.volumes.is_home(spec, machine.id):
        return f"it cannot mount replicated volumes: {machine.cannot_mount}"
    why = _rules_refusal(spec, machine, state)
    if why or is_here:
        return why or _pod_departure(spec, machine, state)
    return (
        attachments.refusal(spec, machine.network)
        or platform_refusal(spec, machine, state)
        or _ingress_refusal(spec, machine, state)
        or room_refusal(spec, machine, state)
        or _expected_refusal(spec, machine, state)
        or _pod_refusal(spec, machine, state)
    )


def lasting_refusal(spec: UnitSpec, machine: Candidate, volumes: Volumes) -> str:
    """Why a unit could not run on a machine even if it were alone there; empty if it could."""
    alone = Placements(volumes=volumes)
    rules = replace(spec, machine_of=[], volumes=volumes.fixed(spec), volume_storage=[])
    return _rules_refusal(rules, machine, alone) or room_refusal(spec, machine, alone)


def platform_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Why a machine is known to be unable to run a unit's image, or that of a container in its pod."""
    for member in (spec, *state.in_pod(spec)) if machine.lacks_emulator and spec.container is not None else ():
        if why := platforms.refusal(member, machine.architecture, state.image_platforms):
            return why
    return ""


def _ingress_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    if spec.container is None or not spec.container.publish or _INGRESS not in state.on.get(machine.id, ()):
        return ""
    taken = first_conflict(fixed_ports(spec), [HostPort(number) for number in machine.ingress_ports])
    return f"port {taken} is used by the ingress" if taken is not None else ""


def _pod_departure(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """A pod leaves with the data of its containers; their other rules do not displace it."""
    for member in state.in_pod(spec):
        if why := state.volumes.departure(member, machine.id):
            return f"{member.name.full}, which is in this pod: {why}"
    return ""


def _pod_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """A pod goes only where all its containers can follow."""
    members = state.in_pod(spec)
    if not members:
        return ""
    here = state.on.get(machine.id, set()) | {spec.name.full, *(member.name.full for member in members)}
    later = Placements({machine.id: machine}, state.units, on={machine.id: here}, leaving=state.leaving)
    later.volumes = state.volumes
    for member in members:
        unit = member.name.full
        later.remove(unit, machine.id)
        peers = [peer for peer in member.machine_of if peer in state.where]  # the others may follow the pod
        rules = replace(member, machine_of=[peer for peer in peers if peer != spec.name.full])
        if why := _rules_refusal(rules, machine, later) or room_refusal(member, machine, later):
            return f"{unit}, which is in this pod: {why}"
        later.place(unit, machine.id)
    return ""


def _expected_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a unit that would displace one that is stopped while its volume is moved or restored."""
    expected = state.volumes.expected(machine.id, state.now)
    if not expected or spec.name.full in expected:
        return ""
    here = state.on.get(machine.id, set()).union(expected)
    later = Placements({machine.id: machine}, state.units, on={machine.id: here}, leaving=state.leaving)
    why = _neighbours_refusal(spec, machine, later) or room_refusal(spec, machine, later)
    return why and f"{why} (with the units whose volumes are being moved or restored)"


def is_pinned_elsewhere(spec: UnitSpec, machine: Candidate) -> bool:
    """Whether MachineID= names another machine."""
    if not spec.machine_id or machine.name == spec.machine_id:
        return False
    return len(spec.machine_id) < 8 or not machine.id.startswith(spec.machine_id)


def _rules_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """As :func:`refusal`, for the rules that do not depend on free capacity."""
    if spec.container is not None and not machine.has_engine:
        return NO_ENGINE
    if why := _supervisor_refusal(spec, machine, state):
        return why
    if is_pinned_elsewhere(spec, machine):
        return f"MachineID={spec.machine_id} names another machine"
    return (
        state.volumes.refusal(spec, machine.id)
        or _metadata_refusal(spec, machine)
        or _device_refusal(spec, machine, state)
        or _neighbours_refusal(spec, machine, state)
    )


def _device_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """A unit that is there already stays, even while its device is unplugged."""
    if spec.container is None or spec.name.full in state.on.get(machine.id, ()):
        return ""
    return devices.lack(spec.container, machine.engine_version or "", machine.devices)


def _supervisor_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Check the keys that only systemd implements.  A host of an earlier version keeps the units that it runs."""
    is_kept = not machine.supervisor and spec.name.full in state.on.get(machine.id, ())
    if spec.container is not None or machine.supervisor == "systemd" or is_kept:
        return ""
    key = needs_systemd(spec.native)
    return f"{key}= needs systemd, which does not run the units there" if key else ""


def _metadata_refusal(spec: UnitSpec, machine: Candidate) -> str:
    """MachineMetadata=: one of the values of each key must match, and every other rule."""
    if not spec.machine_metadata and not spec.machine_rules:
        return ""
    have = machine.facts
    wanted: dict[str, list[str]] = {}
    for key, value in spec.machine_metadata:
        wanted.setdefault(key, []).append(value)
    for key, values in sorted(wanted.items()):
        if have.get(key) not in values:
            return f"MachineMetadata={key}={'|'.join(values)}: {_is_now(have, key)}"
    for rule in spec.machine_rules:
        if not rule.holds(have):
            return f"MachineMetadata={rule}: {_is_now(have, rule.key)}"
    return ""


def _is_now(have: dict[str, str], key: str) -> str:
    return f"it is {have[key]}" if key in have else "it has none"


def _neighbours_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """MachineOf=, Conflicts= and Replaces=; the last two bind both sides."""
    name = spec.name.full
    here = state.on.get(machine.id, set())
    for peer in spec.machine_of:
        if peer not in here:
            return f"MachineOf={peer}: that unit is not on this machine"
    for other in sorted(here) if spec.conflicts else sorted(state.binding(machine.id)):
        if other == name:
            continue
        pattern = matching(spec.conflicts, other)
        if pattern:
            return f"Conflicts={pattern} matches {other}, which is here"
        other_spec = state.units.get(other)
        if other_spec is None:
            continue
        pattern = matching(other_spec.conflicts, name)
        if pattern:
            return f"{other}, which is here, has Conflicts={pattern}"
        pattern = matching(other_spec.replaces, name)
        if pattern:
            return f"{other}, which is here, has Replaces={pattern}"
    return ""


def room_refusal(spec: UnitSpec, machine: Candidate, state: Placements, without: Iterable[str] = ()) -> str:
    """Why a unit does not fit: MaxPerMachine=, ports, addresses, Cpu=, Memory=.  ``without``: units to ignore."""
    if spec.max_per_machine and _sibling_count(spec, state, machine.id) >= spec.max_per_machine:
        kin = sorted(set(siblings(spec, state, machine.id)).difference(without))
        if len(kin) >= spec.max_per_machine:
            return f"MaxPerMachine={spec.max_per_machine}: {', '.join(kin)} {'is' if len(kin) == 1 else 'are'} here"
    if fixed_ports(spec):
        here = state.on.get(machine.id, set()) | state.leaving.get(machine.id, set())
        if taken := port_refusal(spec, here.difference(without), state):
            return taken
    if machine.addresses and attachments.reserves_address(spec) and not _has_free_address(machine, state, without):
        return f"addresses_max: all {machine.addresses} of its addresses for containers are in use"
    if not spec.cpu and not spec.memory:
        return ""
    cpus, memory = state.reserved(machine.id, without)
    if machine.cpus and cpus + spec.cpu > machine.cpus + 1e-9:
        return f"Cpu={spec.cpu:g}: {max(0.0, machine.cpus - cpus):g} of {machine.cpus:g} are free"
    if machine.memory and memory + spec.memory > machine.memory:
        free = format_size(max(0, machine.memory - memory))
        return f"Memory={format_size(spec.memory)}: {free} of {format_size(machine.memory)} are free"
    return ""


def _has_free_address(machine: Candidate, state: Placements, without: Iterable[str]) -> bool:
    used = state.load(machine.id).addresses
    for unit in without:
        spec = state.rules(unit)
        if spec is not None and unit in state.on.get(machine.id, ()) and attachments.reserves_address(spec):
            used -= 1
    return used < machine.addresses


def port_refusal(spec: UnitSpec, others: Iterable[str], state: Placements) -> str:
    """Which fixed port of a unit another one uses; empty if none."""
    mine = fixed_ports(spec)
    for other in sorted(others) if mine else ():
        other_spec = state.units.get(other)
        if other_spec is None or other == spec.name.full:
            continue
        taken = first_conflict(mine, fixed_ports(other_spec))
        if taken is not None:
            return f"port {taken} is used by {other}"
    return ""


def siblings(spec: UnitSpec, state: Placements, machine: str) -> list[str]:
    """Instances of the same template on a machine, without the unit itself."""
    name = spec.name
    prefix = f"{name.prefix}@"
    found = [unit for unit in state.on.get(machine, ()) if unit.startswith(prefix) and unit != name.full]
    return sorted(unit for unit in found if name.template and _template(state, unit) == name.template)


def _template(state: Placements, unit: str) -> str:
    spec = state.rules(unit)
    return spec.name.template if spec is not None else ""


def _sibling_count(spec: UnitSpec, state: Placements, machine: str) -> int:
    unit, count = spec.name.full, state.load(machine).instances.get(spec.name.template, 0)
    return count - int(count > 0 and unit in state.on.get(machine, ()) and unit in state.units)


def matching(patterns: Iterable[str], name: str) -> str:
    """The first pattern that matches a unit's name, with or without its suffix; empty if none does."""
    stem = name[: -len(".service")] if name.endswith(".service") else name
    for pattern in patterns:
        if globs.matches(name, pattern) or globs.matches(stem, pattern):
            return pattern
    return ""


def choose(spec: UnitSpec, state: Placements) -> Choice:
    """Choose the machine for a unit."""
    refusals: dict[str, str] = {}
    for machine in _best_first(spec, state):
        why = refusal(spec, state.machines[machine], state)
        if not why:
            return Choice(machine, refusals)
        refusals[machine] = why
    return Choice("", refusals)


def best_machine(spec: UnitSpec, state: Placements) -> Candidate | None:
    """The machine that :func:`choose` tries first; None if none is alive."""
    for machine in _best_first(spec, state):
        return state.machines[machine]
    return None


class Series:
    """Chooses one machine for several instances of a template in a row, so that it can start them together.

    Single choices would raise the machines with the fewest units to a common level anyway.
    """

    def __init__(self, state: Placements) -> None:
        self._state = state
        self._template = self._machine = ""
        self._left = 0
        self._counts: list[tuple[int, int]] = []  # (units, machines that had so many at the first choice), ascending
        self._levels: dict[str, int] = {}  # by template

    def _level(self, waiting: int) -> int:
        """The number of units that every machine has at least, once so many more are placed."""
        if not self._counts:
            state = self._state
            self._counts = sorted(Counter([len(state.on.get(machine, ())) for machine in state.machines]).items())
        level, below, total = 0, 0, waiting
        for units, machines in self._counts:
            if below and units >= level:
                break
            below, total = below + machines, total + units * machines
            level = total // below
        return level

    def choose(self, spec: UnitSpec, waiting: int) -> Choice:
        """Choose the machine for one of ``waiting`` instances."""
        state, template = self._state, spec.name.template
        if waiting < SERIES_FROM or not template or _has_preferences(spec) or spec.name.full in state.failed_on:
            return choose(spec, state)
        if state.linked(spec):
            return choose(spec, state)
        if self._left > 0 and template == self._template and not refusal(spec, state.machines[self._machine], state):
            self._left -= 1
            return Choice(self._machine, {})
        choice = choose(spec, state)
        if choice.machine:
            self._template, self._machine = template, choice.machine
            if template not in self._levels:
                self._levels[template] = self._level(waiting)
            self._left = min(self._levels[template] - len(state.on.get(choice.machine, ())), SERIES_MAX) - 1
        return choice


def _has_preferences(spec: UnitSpec) -> bool:
    return bool(spec.affinity or spec.spread or spec.cpu or spec.memory or spec.placement == "pack")


def ranked(spec: UnitSpec, state: Placements) -> list[str]:
    """Machines from the best to the worst for a unit, whether they take it or not."""
    return list(_best_first(spec, state))


def _best_first(spec: UnitSpec, state: Placements) -> Iterable[str]:
    """Machines from the best to the worst for a unit."""
    linked = state.linked(spec)
    if linked:
        yield from sorted(linked, key=_ranking(spec, state))
    yield from state.beside_application(spec)
    if _has_preferences(spec):
        yield from _preferred_first(spec, state)
        return
    failed = state.failed_on.get(spec.name.full, ())
    worse = []
    for machine in state.by_load():
        if machine in failed or state.machines[machine].flapping:
            worse.append(machine)
        else:
            yield machine
    yield from sorted(worse, key=_ranking(spec, state))


def _preferred_first(spec: UnitSpec, state: Placements) -> Iterable[str]:
    """Yield the machines in the order of :func:`_ranking`, but rank only as many as the caller asks for.

    The machines are kept in the order of their load.  Those that meet all other preferences as well as any machine
    could are the best, in that order.  The others are sorted only if all of those refuse.
    """
    together = _together(spec, state)
    rank = _ranking(spec, state, together)
    if spec.placement == "pack":
        yield from sorted(state.machines, key=rank)
        return
    values, count = state._domains_of(spec.spread) if spec.spread else ({}, 0)
    fewest = min(together.values()) if together and len(together) == count else 0
    best = (False, False, -sum([max(wish.weight, 0) for wish in spec.affinity]), fewest)
    worse = []
    for machine in state._least_reserved_first() if spec.cpu or spec.memory else state.by_load():
        if together.get(values.get(machine, ""), 0) == fewest and rank(machine)[:4] == best:
            yield machine
        else:
            worse.append(machine)
    yield from sorted(worse, key=rank)


def _together(spec: UnitSpec, state: Placements) -> dict[str, int]:
    """Count the other instances of a unit's template by the value that Spread= names, leaving out zeros."""
    found: dict[str, int] = {}
    if spec.spread and spec.name.template:
        values = state._domains_of(spec.spread)[0]
        for machine in state._hosts_of(spec.name.template):
            count = _sibling_count(spec, state, machine) if machine in values else 0
            if count:
                found[values[machine]] = found.get(values[machine], 0) + count
    return found


def _ranking(
    spec: UnitSpec, state: Placements, counted: dict[str, int] | None = None
) -> Callable[[str], tuple[bool, bool, int, int, float, int, str]]:
    """The sort key of machines for a unit: the best one is the smallest.  ``counted``: see :func:`_together`."""
    failed = state.failed_on.get(spec.name.full, set())
    together = _together(spec, state) if counted is None else counted

    def rank(machine: str) -> tuple[bool, bool, int, int, float, int, str]:
        candidate, units = state.machines[machine], state.on.get(machine, set())
        facts = candidate.facts if spec.affinity or spec.spread else {}
        wishes = sum(wish.weight for wish in spec.affinity if wish.holds(facts, units))
        count, used = len(units), _share(candidate, state) if spec.cpu or spec.memory else 0.0
        if spec.placement == "pack":
            count, used = -count, -used
        near = together.get(facts.get(spec.spread, ""), 0)
        return machine in failed, candidate.flapping, -wishes, near, used, count, machine

    return rank


def _share(candidate: Candidate, state: Placements) -> float:
    """The reserved share of a machine's scarcer resource; 0 if its size is unknown."""
    cpus, memory = state.reserved(candidate.id)
    shares = [cpus / candidate.cpus if candidate.cpus else 0.0, memory / candidate.memory if candidate.memory else 0.0]
    return round(max(shares), 3)


def preempt(spec: UnitSpec, state: Placements) -> Eviction:
    """Find a machine that has room for a unit once others of lower priority have left it.

    Considers only machines where nothing but room is missing.  The victims with the lowest priorities are
    preferred, then the fewest.
    """
    found: list[tuple[int, int, Eviction]] = []
    for machine, candidate in state.machines.items():
        if candidate.draining or _rules_refusal(spec, candidate, state) or not room_refusal(spec, candidate, state):
            continue
        if platform_refusal(spec, candidate, state) or _ingress_refusal(spec, candidate, state):
            continue
        is_closed = candidate.cannot_write or candidate.shuts_down or candidate.is_stalled
        if is_closed and not state.volumes.is_home(spec, machine):
            continue
        if not room_refusal(spec, candidate, state, state.leaving.get(machine, ())):
            return Eviction(machine, [])  # an eviction is in progress
        victims = _victims(spec, candidate, state)
        if victims:
            highest = max(_rank(state.units[unit]) for unit in victims)
            found.append((highest, len(victims), Eviction(machine, victims)))
    return min(found)[2] if found else Eviction("", [])


def _rank(spec: UnitSpec) -> int:
    """A sealed container with Priority=0, as in a clone, gives way even to other units with that priority."""
    return spec.priority or -PREEMPT_BY * (spec.container is not None and spec.container.is_sealed)


def _victims(spec: UnitSpec, machine: Candidate, state: Placements) -> list[str]:
    """The least important units that have to leave a machine to make room; empty if that is not enough."""
    lower = [
        unit
        for unit in state.on.get(machine.id, ())
        if (s := state.units.get(unit)) is not None and not s.is_global and _rank(s) + PREEMPT_BY <= _rank(spec)
    ]
    lower.sort(key=lambda unit: (_rank(state.units[unit]), unit))
    chosen: list[str] = []
    for unit in lower:
        chosen.append(unit)
        if not room_refusal(spec, machine, state, chosen):
            break
    else:
        return []
    for unit in list(chosen):  # the later victims alone may free enough
        rest = [u for u in chosen if u != unit]
        if not room_refusal(spec, machine, state, rest):
            chosen = rest
    return chosen


def rebalance(state: Placements, most: int = 10_000) -> list[PlannedMove]:
    """The moves that even out the number of units per machine, until no single move improves it.

    ``state`` is changed as if they had been made.  Units that cannot run elsewhere stay.
    """
    return [move for move in rebalancing(state, most) if move is not None]


def rebalancing(state: Placements, most: int = 10_000) -> Iterator[PlannedMove | None]:
    """As :func:`rebalance`, in short steps: each yields a move, or None if it has found none yet."""
    stuck: set[tuple[str, str]] = set()
    able = [m for m, candidate in state.machines.items() if not candidate.draining]
    order = sorted([(len(state.on.get(m, ())), m) for m in able])
    for _ in range(most):
        move: PlannedMove | None = None
        for move in _reliefs(state, order, stuck):
            if move is not None:
                break
            yield None
        if move is None:
            return
        state.remove(move.unit, move.source)
        state.place(move.unit, move.target)
        for machine, more in ((move.source, -1), (move.target, 1)):
            count = len(state.on[machine])
            del order[bisect_left(order, (count - more, machine))]
            insort(order, (count, machine))
        yield move


def _reliefs(
    state: Placements, order: list[tuple[int, str]], stuck: set[tuple[str, str]]
) -> Iterator[PlannedMove | None]:
    """For each unit, from the fullest machine on: its move to one that has at least two units fewer, or None."""
    for count, fullest in reversed(order):
        emptier = order[: bisect_left(order, (count - 1, ""))]
        if not emptier:
            return
        for unit in sorted(state.on.get(fullest, ())):
            spec = state.units.get(unit)
            if spec is None or spec.is_global or spec.placement == "pack" or (unit, fullest) in stuck:
                continue
            state.remove(unit, fullest)
            target = ""
            for _, machine in emptier:
                if not refusal(spec, state.machines[machine], state):
                    target = machine
                    break
            state.place(unit, fullest)
            if not target:
                stuck.add((unit, fullest))
            yield PlannedMove(unit, fullest, target) if target else None
        yield None


def brake(lost: int, known: int) -> bool:
    """Whether so many machines are lost at once that nothing may move."""
    return known > 1 and lost / known > BRAKE_SHARE
