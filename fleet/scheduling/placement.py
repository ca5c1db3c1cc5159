"""The pure logic of placement, which decides on which machine a unit runs. Equal input gives an equal answer.

A machine that breaks a hard rule of the unit is refused, with a reason. Of the others, the one with the fewest units is
chosen, and then the one with the lowest id, as in CoreOS's fleet. That order changes if the unit has preferences
(``Affinity=``, ``Spread=``, ``Placement=pack``) or reserves resources (``Cpu=``, ``Memory=``). This module also chooses
the units to evict for one of higher priority, and the moves that rebalance a cluster.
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

#: If more than this share of the machines is lost at once, the network is probably at fault, so no unit is moved.
BRAKE_SHARE = 0.5
#: A unit may evict others whose ``Priority=`` is lower by at least this much.
PREEMPT_BY = 10
#: The number of instances of a template that must be waiting before one machine gets several in a row.
SERIES_FROM = 1_000
#: The maximum number of instances that one machine gets in a row.
SERIES_MAX = 40
#: The maximum number of templates whose machines are cached for ``Spread=``.
_TEMPLATES_MAX = 4_096
#: The metadata key that stands for a machine's name in ``Spread=`` and ``Affinity=``.
MACHINE_KEY = "machine"
#: The reason for refusing a machine with a full or failing disk. It takes only the units whose data it has.
CANNOT_WRITE = "it cannot write to its disk"
#: The reason for refusing a machine without a container engine for a container.
NO_ENGINE = "it has no engine for containers"
#: The advice if that applies to every machine.
NO_ENGINE_ANYWHERE = (
    "no machine has an engine for containers: install Docker on one (Debian: apt-get install docker.io), "
    "or name its engine with the key engine of its configuration"
)
#: The metadata key that is set on the machines that have a copy of the store, which are all but the agents.
STORE_FACT = "argosy.store"


class Choice(NamedTuple):
    """The id of the machine that was chosen for a unit, or an empty string, and the reason for each refused machine."""

    machine: str
    refusals: dict[str, str]


class Eviction(NamedTuple):
    """A machine on which room can be made for a unit, or an empty string, and the units that must leave it.

    There are no victims if enough units are already leaving the machine.
    """

    machine: str
    victims: list[str]


@dataclass(frozen=True, slots=True)
class Candidate:
    """Everything that placement needs to know about one live machine."""

    id: str
    name: str
    metadata: tuple[tuple[str, str], ...] = ()
    #: Whether it has a container engine, or runs containers.
    has_engine: bool = True
    #: The engine's version. It is None if that is not known, and empty if the engine does not answer.
    engine_version: str | None = None
    architecture: str = ""
    systemd: str = ""
    #: What runs its units: ``systemd`` or ``built-in``. It is empty if its version of Argosy does not report that.
    supervisor: str = ""
    #: The processors that units may reserve. 0 means that the number is unknown, so there is no limit.
    cpus: float = 0.0
    #: The bytes of memory that units may reserve, with the same meaning of 0.
    memory: int = 0
    #: Whether it is being drained, and so takes no new units.
    draining: bool = False
    #: Whether it has been lost repeatedly, so that other machines are preferred.
    flapping: bool = False
    #: Whether its disk is full or failing.
    cannot_write: bool = False
    #: When its drain began, in seconds since 1970.
    drain_since: float = 0.0
    #: When its drain stops the units that are still there.
    drain_deadline: float = 0.0
    #: The state of its private network; see :data:`fleet.network.attachments.READY`.
    network: str = attachments.READY
    #: Whether it has a copy of the store, which means that it is not an agent.
    has_store: bool = False
    #: Whether it is stopping its units for a reboot or a power-off.
    shuts_down: bool = False
    #: Why it cannot mount replicated volumes, or an empty string if it can.
    cannot_mount: str = ""
    #: Whether the machine is up, but its host process does not answer.
    is_stalled: bool = False
    #: Its devices, such as GPUs, or None if it does not report them.
    devices: Devices | None = None
    #: The ports on which its ingress listens, if it runs one.
    ingress_ports: tuple[int, ...] = ()
    #: Whether it is known to run only programs for its own architecture.
    lacks_emulator: bool = False
    #: The number of addresses that it has for containers with ``.network`` files. 0 means that no limit is known.
    addresses: int = 0

    @property
    def facts(self) -> dict[str, str]:
        """The keys and values that placement rules can test: its name and detected properties, and then its metadata.

        Metadata that an operator has set overrides the others.
        """
        detected = {"architecture": self.architecture, "engine": self.engine_version or "", "systemd": self.systemd}
        detected[STORE_FACT] = "yes" if self.has_store else ""
        known = {key: value for key, value in detected.items() if value}
        return {MACHINE_KEY: self.name, **known, **dict(self.metadata)}


@dataclass(slots=True)
class Placements:
    """The scheduler's picture of the cluster: the machines, the units with their rules, and which unit is where.

    The private fields are indexes that make a choice cheap in a large cluster. Each is built on first use, and then
    kept up to date by the methods that make changes, so change an instance only through those.
    """

    machines: dict[str, Candidate] = field(default_factory=dict)
    units: MutableMapping[str, UnitSpec] = field(default_factory=dict)
    #: The machines of each unit. Only a global unit has several.
    where: Members = field(default_factory=dict)
    #: The units on each machine.
    on: dict[str, set[str]] = field(default_factory=dict)
    #: The units that are stopping on each machine, and still use their reservations there.
    leaving: Members = field(default_factory=dict)
    #: The machines on which each unit has failed lately. Other machines are preferred.
    failed_on: dict[str, set[str]] = field(default_factory=dict)
    volumes: Volumes = field(default_factory=Volumes)
    #: The time, in seconds since 1970.
    now: float = 0.0
    #: Which volumes must be on the same machine, because some unit uses them together.
    _links: Links | None = None
    #: The units in each pod.
    _pods: Members | None = None
    #: The number of units and the id of each machine, in ascending order.
    _by_load: SortedList[tuple[int, str]] | None = None
    #: The units on each machine whose ``Conflicts=`` or ``Replaces=`` restrict which others may run there.
    _binding: dict[str, set[str]] = field(default_factory=dict)
    #: The total reservations on each machine.
    _loads: dict[str, Load] = field(default_factory=dict)
    #: The volumes of each application, so that they can be kept together.
    _neighbours: Neighbours | None = None
    #: The platforms that each image is known to be available for, by application and image.
    image_platforms: dict[str, dict[str, tuple[str, ...]]] = field(default_factory=dict)
    #: If this is not None, it collects the units that are placed, removed or given another spec.
    touched: set[str] | None = None
    #: The reserved share, the number of units and the id of each machine, in ascending order.
    _by_share: SortedList[tuple[float, int, str]] | None = None
    #: The same entries, by the machine's id.
    _shares: dict[str, tuple[float, int, str]] = field(default_factory=dict)
    #: The machines whose entries in those two indexes may be out of date.
    _resized: set[str] = field(default_factory=set)
    #: The machines that have an instance of each template, and perhaps some that had one.
    _hosts: dict[str, set[str]] = field(default_factory=dict)
    #: For each metadata key that ``Spread=`` names, the value of each machine and the number of different values.
    _domains: dict[str, tuple[dict[str, str], int]] = field(default_factory=dict)

    def rules(self, unit: str) -> UnitSpec | None:
        """Return a unit's spec for reading its rules, or None if it has none.

        The instances of a template share one spec here, which is cheaper, so it may carry the name of another instance.
        """
        units = self.units
        return units.shared.get(unit) if isinstance(units, Specs) else units.get(unit)

    def prepare(self, machines: Iterable[str]) -> None:
        """Build the indexes that the first choice among these machines would need, so that it does not take long."""
        if self._links is None:
            self._links = Links(self.units.values())
        self._members_of_pods()
        self._application_volumes()
        for machine in machines:
            self.load(machine)
            self.binding(machine)

    def forget(self, machine: str) -> None:
        """Free the memory that is kept for a machine, after it was dropped and its units were removed."""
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
        if machine in self._binding and self._constrains_neighbours(unit):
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
        """Remove a machine from the candidates. The caller removes its units separately."""
        self._domains = {}
        self._note_resized(machine)
        if self.machines.pop(machine, None) is not None and self._by_load is not None:
            self._by_load.discard((len(self.on.get(machine, ())), machine))

    def set_spec(self, unit: str, spec: UnitSpec | None) -> None:
        """Set a unit's spec, and update the indexes. None means that the unit is gone, or its file cannot be read."""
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
                if self._constrains_neighbours(unit):
                    self._binding[machine].add(unit)
            if machine in self._loads:
                self._loads[machine].count(before, -1)
                self._loads[machine].count(spec, 1)

    def by_load(self) -> Iterable[str]:
        """Yield the ids of the machines, ordered by their number of units and then by id."""
        if self._by_load is None or len(self._by_load) != len(self.machines):
            self._by_load = SortedList((len(self.on.get(machine, ())), machine) for machine in self.machines)
        for _, machine in self._by_load:  # mypyc would turn a generator expression into a list of all machines.
            yield machine

    def _note_resized(self, machine: str) -> None:
        if self._by_share is not None:
            self._resized.add(machine)

    def _note_change(self, unit: str, machine: str) -> None:
        """Update the indexes for a unit that is new on a machine, or has got another spec."""
        self._note_resized(machine)
        if self._hosts:
            hosts = self._hosts.get(_template(self, unit))
            if hosts is not None:
                hosts.add(machine)

    def _least_reserved_first(self) -> Iterable[str]:
        """Yield the machines by their reserved share, then by their number of units, then by id."""
        order = self._by_share
        if order is None:
            order = SortedList()
            self._by_share = order
            self._resized = set(self.machines)
        for machine in self._resized.union(self.leaving):
            if machine in self._shares:
                order.remove(self._shares.pop(machine))
            if machine in self.machines:
                self._shares[machine] = (
                    _reserved_share(self.machines[machine], self),
                    len(self.on.get(machine, ())),
                    machine,
                )
                order.add(self._shares[machine])
        self._resized = set(self.leaving)  # Changes of `leaving` are not reported, so those machines stay suspect.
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
        """Return the live machines on which a unit should create its volumes, so that units find all of theirs
        together.
        """
        if not spec.volumes:
            return {machine for member in self.in_pod(spec) for machine in self.linked(member)}
        if self._links is None:
            self._links = Links(self.units.values())
        return {machine for machine in self._links.machines(spec, self.volumes) if machine in self.machines}

    def beside_application(self, spec: UnitSpec) -> list[str]:
        """Return the live machines that have, or will have, the other volumes of a unit's application, best first.

        The list is empty for a unit without volumes that tie it to a machine. Machines on which the unit has failed
        lately are left out.
        """
        preferred: list[str] = []
        wanted_machines = self._application_volumes().machines(spec, self.volumes) if self.volumes.fixed(spec) else []
        for wanted in wanted_machines:  # Each is the id or the name of a machine.
            if wanted in self.machines:
                preferred.append(wanted)
            else:
                preferred += [machine for machine, candidate in self.machines.items() if candidate.name == wanted]
        return [machine for machine in preferred if machine not in self.failed_on.get(spec.name.full, ())]

    def _application_volumes(self) -> Neighbours:
        if self._neighbours is None:
            self._neighbours = Neighbours()
            for spec in self.units.values():
                self._neighbours.count(spec, 1)
        return self._neighbours

    def in_pod(self, spec: UnitSpec) -> list[UnitSpec]:
        """Return the containers of a pod, or an empty list if the unit is not a pod."""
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
        """Return the known pods that these units are members of."""
        pods: set[str] = set()
        for unit in units:
            spec = self.units.get(unit)
            if spec is not None and spec.container is not None and spec.container.pod in self.units:
                pods.add(spec.container.pod)
        return pods

    def binding(self, machine: str) -> set[str]:
        """Return the units on a machine whose ``Conflicts=`` or ``Replaces=`` restrict which others may run there."""
        if machine not in self._binding:
            self._binding[machine] = {unit for unit in self.on.get(machine, ()) if self._constrains_neighbours(unit)}
        return self._binding[machine]

    def _constrains_neighbours(self, unit: str) -> bool:
        spec = self.rules(unit)
        return spec is not None and bool(spec.conflicts or spec.replaces)

    def reserved(self, machine: str, without: Iterable[str] = ()) -> tuple[float, int]:
        """Return the processors and the bytes of memory that are reserved on a machine.

        Units that are still stopping there are included, and those in ``without`` are not.
        """
        load = self.load(machine)
        here = self.on.get(machine, set())
        ignored = set(without)
        cpus = load.cpus
        memory = load.memory
        to_add = self.leaving.get(machine, set()) - here - ignored
        to_subtract = ignored & here
        for sign, units in ((1, to_add), (-1, to_subtract)):
            for unit in sorted(units):
                spec = self.units.get(unit)
                if spec is not None:
                    cpus += sign * spec.cpu
                    memory += sign * spec.memory
        return cpus, memory

    def load(self, machine: str) -> Load:
        """Return the total reservations of the units that are placed on a machine."""
        if machine not in self._loads:
            load = Load()
            self._loads[machine] = load
            for unit in self.on.get(machine, ()):
                load.count(self.rules(unit), 1)
        return self._loads[machine]


def refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Return the reason why a unit may not run on a machine, or an empty string if it may.

    A unit that is already there is held to fewer rules: it may stay even if the machine is being drained, or has less
    room than before.
    """
    # A storage daemon serves the data that is on this machine, so the machine's condition does not matter.
    if spec.is_global and spec.name.full in STORAGE_UNITS:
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
    reason = _rules_refusal(spec, machine, state)
    if reason or is_here:
        return reason or _pod_departure(spec, machine, state)
    return (
        attachments.refusal(spec, machine.network)
        or platform_refusal(spec, machine, state)
        or _ingress_refusal(spec, machine, state)
        or room_refusal(spec, machine, state)
        or _expected_refusal(spec, machine, state)
        or _pod_refusal(spec, machine, state)
    )


def lasting_refusal(spec: UnitSpec, machine: Candidate, volumes: Volumes) -> str:
    """Return the reason why a unit could not run on a machine even if it were alone there, or an empty string."""
    empty_cluster = Placements(volumes=volumes)
    rules = replace(spec, machine_of=[], volumes=volumes.fixed(spec), volume_storage=[])
    return _rules_refusal(rules, machine, empty_cluster) or room_refusal(spec, machine, empty_cluster)


def platform_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Return the reason if a machine is known to be unable to run a unit's image, or that of a member of its pod."""
    if not machine.lacks_emulator or spec.container is None:
        return ""
    for member in (spec, *state.in_pod(spec)):
        reason = platforms.refusal(member, machine.architecture, state.image_platforms)
        if reason:
            return reason
    return ""


def _ingress_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a container that publishes a fixed port on which the machine's ingress listens."""
    if spec.container is None or not spec.container.publish or _INGRESS not in state.on.get(machine.id, ()):
        return ""
    taken = first_conflict(fixed_ports(spec), [HostPort(number) for number in machine.ingress_ports])
    return f"port {taken} is used by the ingress" if taken is not None else ""


def _pod_departure(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Return the reason why a pod must leave its machine to follow the data of one of its containers, if it must.

    The other rules of its containers never displace a pod.
    """
    for member in state.in_pod(spec):
        reason = state.volumes.departure(member, machine.id)
        if reason:
            return f"{member.name.full}, which is in this pod: {reason}"
    return ""


def _pod_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a machine for a pod unless all of its containers could run there together.

    Each container is tested against a copy of the machine that already has the pod and the other containers.
    """
    members = state.in_pod(spec)
    if not members:
        return ""
    here = state.on.get(machine.id, set()) | {spec.name.full, *(member.name.full for member in members)}
    simulated = Placements({machine.id: machine}, state.units, on={machine.id: here}, leaving=state.leaving)
    simulated.volumes = state.volumes
    for member in members:
        unit = member.name.full
        simulated.remove(unit, machine.id)
        peers = [peer for peer in member.machine_of if peer in state.where]  # Unplaced peers may follow the pod.
        rules = replace(member, machine_of=[peer for peer in peers if peer != spec.name.full])
        reason = _rules_refusal(rules, machine, simulated) or room_refusal(member, machine, simulated)
        if reason:
            return f"{unit}, which is in this pod: {reason}"
        simulated.place(unit, machine.id)
    return ""


def _expected_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a unit that would take the place of one that is only stopped while its volume is moved or restored."""
    expected = state.volumes.expected(machine.id, state.now)
    if not expected or spec.name.full in expected:
        return ""
    here = state.on.get(machine.id, set()).union(expected)
    simulated = Placements({machine.id: machine}, state.units, on={machine.id: here}, leaving=state.leaving)
    reason = _neighbours_refusal(spec, machine, simulated) or room_refusal(spec, machine, simulated)
    return f"{reason} (with the units whose volumes are being moved or restored)" if reason else ""


def is_pinned_elsewhere(spec: UnitSpec, machine: Candidate) -> bool:
    """Return whether ``MachineID=`` names another machine. It may be a name, or 8 or more characters of an id."""
    if not spec.machine_id or machine.name == spec.machine_id:
        return False
    return len(spec.machine_id) < 8 or not machine.id.startswith(spec.machine_id)


def _rules_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Return the first rule that a machine breaks for a unit, among those that do not depend on free capacity."""
    if spec.container is not None and not machine.has_engine:
        return NO_ENGINE
    reason = _supervisor_refusal(spec, machine, state)
    if reason:
        return reason
    if is_pinned_elsewhere(spec, machine):
        return f"MachineID={spec.machine_id} names another machine"
    return (
        state.volumes.refusal(spec, machine.id)
        or _metadata_refusal(spec, machine)
        or _device_refusal(spec, machine, state)
        or _neighbours_refusal(spec, machine, state)
    )


def _device_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a machine that lacks a container's devices. A unit that is there stays, even if they are unplugged."""
    if spec.container is None or spec.name.full in state.on.get(machine.id, ()):
        return ""
    return devices.lack(spec.container, machine.engine_version or "", machine.devices)


def _supervisor_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Refuse a machine that does not use systemd if the unit has a key that only systemd implements.

    A host of an earlier version does not report its supervisor, and keeps the units that it already runs.
    """
    is_kept = not machine.supervisor and spec.name.full in state.on.get(machine.id, ())
    if spec.container is not None or machine.supervisor == "systemd" or is_kept:
        return ""
    key = needs_systemd(spec.native)
    return f"{key}= needs systemd, which does not run the units there" if key else ""


def _metadata_refusal(spec: UnitSpec, machine: Candidate) -> str:
    """Check ``MachineMetadata=``: the machine must have one of the listed values of each key, and meet every rule."""
    if not spec.machine_metadata and not spec.machine_rules:
        return ""
    facts = machine.facts
    wanted: dict[str, list[str]] = {}
    for key, value in spec.machine_metadata:
        wanted.setdefault(key, []).append(value)
    for key, values in sorted(wanted.items()):
        if facts.get(key) not in values:
            return f"MachineMetadata={key}={'|'.join(values)}: {_describe_fact(facts, key)}"
    for rule in spec.machine_rules:
        if not rule.holds(facts):
            return f"MachineMetadata={rule}: {_describe_fact(facts, rule.key)}"
    return ""


def _describe_fact(facts: dict[str, str], key: str) -> str:
    return f"it is {facts[key]}" if key in facts else "it has none"


def _neighbours_refusal(spec: UnitSpec, machine: Candidate, state: Placements) -> str:
    """Check the rules that relate a unit to others on the machine: ``MachineOf=``, ``Conflicts=``, ``Replaces=``.

    ``Conflicts=`` counts whichever of the two units has it. ``Replaces=`` keeps the replaced unit away.
    """
    name = spec.name.full
    here = state.on.get(machine.id, set())
    for peer in spec.machine_of:
        if peer not in here:
            return f"MachineOf={peer}: that unit is not on this machine"
    # A unit without conflicts of its own can be refused only by the few units that have such rules.
    others = sorted(here) if spec.conflicts else sorted(state.binding(machine.id))
    for other in others:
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
    """Return the reason why a unit does not fit on a machine, or an empty string if it does.

    This checks ``MaxPerMachine=``, fixed ports, container addresses, ``Cpu=`` and ``Memory=``. The units in ``without``
    are treated as if they had left the machine.
    """
    if spec.max_per_machine and _sibling_count(spec, state, machine.id) >= spec.max_per_machine:
        others = sorted(set(siblings(spec, state, machine.id)).difference(without))
        if len(others) >= spec.max_per_machine:
            verb = "is" if len(others) == 1 else "are"
            return f"MaxPerMachine={spec.max_per_machine}: {', '.join(others)} {verb} here"
    if fixed_ports(spec):
        here = state.on.get(machine.id, set()) | state.leaving.get(machine.id, set())
        reason = port_refusal(spec, here.difference(without), state)
        if reason:
            return reason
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
    """Return whether a machine would have an address for another container once ``without`` had left it."""
    used = state.load(machine.id).addresses
    for unit in without:
        spec = state.rules(unit)
        if spec is not None and unit in state.on.get(machine.id, ()) and attachments.reserves_address(spec):
            used -= 1
    return used < machine.addresses


def port_refusal(spec: UnitSpec, others: Iterable[str], state: Placements) -> str:
    """Return a message if one of the ``others`` uses a fixed port of this unit, and otherwise an empty string."""
    own_ports = fixed_ports(spec)
    if not own_ports:
        return ""
    for other in sorted(others):
        other_spec = state.units.get(other)
        if other_spec is None or other == spec.name.full:
            continue
        taken = first_conflict(own_ports, fixed_ports(other_spec))
        if taken is not None:
            return f"port {taken} is used by {other}"
    return ""


def siblings(spec: UnitSpec, state: Placements, machine: str) -> list[str]:
    """Return the other instances of a unit's template that are on a machine."""
    name = spec.name
    prefix = f"{name.prefix}@"
    candidates = [unit for unit in state.on.get(machine, ()) if unit.startswith(prefix) and unit != name.full]
    return sorted(unit for unit in candidates if name.template and _template(state, unit) == name.template)


def _template(state: Placements, unit: str) -> str:
    """Return the name of a unit's template, or an empty string if it is not an instance or has no spec."""
    spec = state.rules(unit)
    return spec.name.template if spec is not None else ""


def _sibling_count(spec: UnitSpec, state: Placements, machine: str) -> int:
    """Count the other instances of a unit's template on a machine, without looking at each unit there."""
    unit = spec.name.full
    count = state.load(machine).instances.get(spec.name.template, 0)
    includes_itself = count > 0 and unit in state.on.get(machine, ()) and unit in state.units
    return count - 1 if includes_itself else count


def matching(patterns: Iterable[str], name: str) -> str:
    """Return the first glob pattern that matches a unit's name, with or without ``.service``, or an empty string."""
    stem = name[: -len(".service")] if name.endswith(".service") else name
    for pattern in patterns:
        if globs.matches(name, pattern) or globs.matches(stem, pattern):
            return pattern
    return ""


def choose(spec: UnitSpec, state: Placements) -> Choice:
    """Choose the best machine that accepts a unit, and collect the reasons of those that were tried before it."""
    refusals: dict[str, str] = {}
    for machine in _best_first(spec, state):
        reason = refusal(spec, state.machines[machine], state)
        if not reason:
            return Choice(machine, refusals)
        refusals[machine] = reason
    return Choice("", refusals)


def best_machine(spec: UnitSpec, state: Placements) -> Candidate | None:
    """Return the machine that :func:`choose` would try first, or None if no machine is alive."""
    for machine in _best_first(spec, state):
        return state.machines[machine]
    return None


class Series:
    """Places many instances of a template by giving each machine several in a row, so that it starts them together.

    The result is as even as that of single choices, which would also fill the emptiest machines up to a common level.
    It is used only for very many waiting instances that have no preferences.
    """

    def __init__(self, state: Placements) -> None:
        self._state = state
        # The template and the machine of the current series, and how many more instances that machine gets.
        self._template = ""
        self._machine = ""
        self._left = 0
        # Pairs of a number of units and how many machines had that many at the first choice, in ascending order.
        self._counts: list[tuple[int, int]] = []
        # The number of units up to which machines are filled, by template.
        self._levels: dict[str, int] = {}

    def _level(self, waiting: int) -> int:
        """Return the number of units that the emptiest machine will have once ``waiting`` more are placed evenly."""
        if not self._counts:
            state = self._state
            self._counts = sorted(Counter([len(state.on.get(machine, ())) for machine in state.machines]).items())
        level = 0
        filled_machines = 0
        total_units = waiting
        for units, machines in self._counts:
            if filled_machines and units >= level:
                break
            filled_machines += machines
            total_units += units * machines
            level = total_units // filled_machines
        return level

    def choose(self, spec: UnitSpec, waiting: int) -> Choice:
        """Choose the machine for one instance of a template, of which ``waiting`` still have to be placed."""
        state = self._state
        template = spec.name.template
        if waiting < SERIES_FROM or not template or _has_preferences(spec) or spec.name.full in state.failed_on:
            return choose(spec, state)
        if state.linked(spec):
            return choose(spec, state)
        if self._left > 0 and template == self._template and not refusal(spec, state.machines[self._machine], state):
            self._left -= 1
            return Choice(self._machine, {})
        choice = choose(spec, state)
        if choice.machine:
            self._template = template
            self._machine = choice.machine
            if template not in self._levels:
                self._levels[template] = self._level(waiting)
            self._left = min(self._levels[template] - len(state.on.get(choice.machine, ())), SERIES_MAX) - 1
        return choice


def _has_preferences(spec: UnitSpec) -> bool:
    """Return whether the order of machines for a unit depends on more than their number of units."""
    return bool(spec.affinity or spec.spread or spec.cpu or spec.memory or spec.placement == "pack")


def ranked(spec: UnitSpec, state: Placements) -> list[str]:
    """Return the machines from the best to the worst for a unit, whether they would accept it or not."""
    return list(_best_first(spec, state))


def _best_first(spec: UnitSpec, state: Placements) -> Iterable[str]:
    """Yield the machines from the best to the worst for a unit. A machine may be yielded more than once.

    Machines that have related volumes come first. Those that are flapping, or on which the unit has failed, come last.
    """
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
    """Yield the machines in the order of :func:`_ranking`, but rank only as many as the caller consumes.

    The machines are already kept in the order of their load. Those that meet all other preferences as well as any
    machine could are therefore the best, in that order. The others are sorted only if all of those refuse the unit.
    """
    instances = _instances_by_domain(spec, state)
    rank = _ranking(spec, state, instances)
    if spec.placement == "pack":
        yield from sorted(state.machines, key=rank)
        return
    domains, domain_count = state._domains_of(spec.spread) if spec.spread else ({}, 0)
    fewest = min(instances.values()) if instances and len(instances) == domain_count else 0
    ideal_rank = (False, False, -sum([max(wish.weight, 0) for wish in spec.affinity]), fewest)
    worse = []
    by_load = state._least_reserved_first() if spec.cpu or spec.memory else state.by_load()
    for machine in by_load:
        if instances.get(domains.get(machine, ""), 0) == fewest and rank(machine)[:4] == ideal_rank:
            yield machine
        else:
            worse.append(machine)
    yield from sorted(worse, key=rank)


def _instances_by_domain(spec: UnitSpec, state: Placements) -> dict[str, int]:
    """Count the other instances of a unit's template in each failure domain, leaving out the empty domains.

    A domain is a value of the metadata key that ``Spread=`` names, such as one zone.
    """
    counts: dict[str, int] = {}
    if spec.spread and spec.name.template:
        domains = state._domains_of(spec.spread)[0]
        for machine in state._hosts_of(spec.name.template):
            count = _sibling_count(spec, state, machine) if machine in domains else 0
            if count:
                counts[domains[machine]] = counts.get(domains[machine], 0) + count
    return counts


def _ranking(
    spec: UnitSpec, state: Placements, counted: dict[str, int] | None = None
) -> Callable[[str], tuple[bool, bool, int, int, float, int, str]]:
    """Return the sort key that orders machines from the best to the worst for a unit.

    In order of importance, it prefers a machine on which the unit has not failed, that is not flapping, that meets more
    of its affinities, whose ``Spread=`` domain has fewer of its siblings, and that has less reserved and fewer units.
    With ``Placement=pack``, the last two are reversed. ``counted`` is the result of :func:`_instances_by_domain`, if
    the caller has it.
    """
    failed = state.failed_on.get(spec.name.full, set())
    instances = _instances_by_domain(spec, state) if counted is None else counted

    def rank(machine: str) -> tuple[bool, bool, int, int, float, int, str]:
        candidate = state.machines[machine]
        units = state.on.get(machine, set())
        facts = candidate.facts if spec.affinity or spec.spread else {}
        affinity = sum(wish.weight for wish in spec.affinity if wish.holds(facts, units))
        unit_count = len(units)
        share = _reserved_share(candidate, state) if spec.cpu or spec.memory else 0.0
        if spec.placement == "pack":
            unit_count = -unit_count
            share = -share
        siblings_nearby = instances.get(facts.get(spec.spread, ""), 0)
        return machine in failed, candidate.flapping, -affinity, siblings_nearby, share, unit_count, machine

    return rank


def _reserved_share(candidate: Candidate, state: Placements) -> float:
    """Return the larger of the reserved shares of a machine's processors and memory. An unknown size counts as 0."""
    cpus, memory = state.reserved(candidate.id)
    shares = [cpus / candidate.cpus if candidate.cpus else 0.0, memory / candidate.memory if candidate.memory else 0.0]
    return round(max(shares), 3)


def preempt(spec: UnitSpec, state: Placements) -> Eviction:
    """Find a machine that will have room for a unit once units of lower priority have been evicted from it.

    Only machines that lack nothing but room are considered. The machine whose victims have the lowest priority is
    preferred, and then the one with the fewest victims.
    """
    options: list[tuple[int, int, Eviction]] = []
    for machine, candidate in state.machines.items():
        if candidate.draining or _rules_refusal(spec, candidate, state) or not room_refusal(spec, candidate, state):
            continue
        if platform_refusal(spec, candidate, state) or _ingress_refusal(spec, candidate, state):
            continue
        is_closed = candidate.cannot_write or candidate.shuts_down or candidate.is_stalled
        if is_closed and not state.volumes.is_home(spec, machine):
            continue
        if not room_refusal(spec, candidate, state, state.leaving.get(machine, ())):
            return Eviction(machine, [])  # Enough units are already leaving.
        victims = _victims(spec, candidate, state)
        if victims:
            highest = max(_eviction_priority(state.units[unit]) for unit in victims)
            options.append((highest, len(victims), Eviction(machine, victims)))
    return min(options)[2] if options else Eviction("", [])


def _eviction_priority(spec: UnitSpec) -> int:
    """Return a unit's priority for evictions.

    A clone's container with the default ``Priority=0`` gets a lower one, so that ordinary units can evict it.
    """
    if spec.priority:
        return spec.priority
    is_sealed = spec.container is not None and spec.container.is_sealed
    return -PREEMPT_BY if is_sealed else 0


def _victims(spec: UnitSpec, machine: Candidate, state: Placements) -> list[str]:
    """Return the least important units that must leave a machine to make room for a unit.

    The list is empty if evicting all units of sufficiently low priority would not be enough.
    """
    evictable: list[str] = []
    for unit in state.on.get(machine.id, ()):
        other = state.units.get(unit)
        if (
            other is not None
            and not other.is_global
            and _eviction_priority(other) + PREEMPT_BY <= _eviction_priority(spec)
        ):
            evictable.append(unit)
    evictable.sort(key=lambda unit: (_eviction_priority(state.units[unit]), unit))
    chosen: list[str] = []
    for unit in evictable:
        chosen.append(unit)
        if not room_refusal(spec, machine, state, chosen):
            break
    else:
        return []
    for unit in list(chosen):  # Spare each victim without which the others free enough room.
        rest = [victim for victim in chosen if victim != unit]
        if not room_refusal(spec, machine, state, rest):
            chosen = rest
    return chosen


def rebalance(state: Placements, most: int = 10_000) -> list[PlannedMove]:
    """Return up to ``most`` moves that even out the number of units per machine, until no single move improves it.

    ``state`` is changed as if the moves had been made. Units that cannot run elsewhere stay where they are.
    """
    return [move for move in rebalancing(state, most) if move is not None]


def rebalancing(state: Placements, most: int = 10_000) -> Iterator[PlannedMove | None]:
    """Do the work of :func:`rebalance` in short steps, so that the caller can do other work in between.

    Each step yields a move, or None if it has not found the next one yet.
    """
    stuck: set[tuple[str, str]] = set()
    eligible = [machine for machine, candidate in state.machines.items() if not candidate.draining]
    order = sorted([(len(state.on.get(machine, ())), machine) for machine in eligible])
    for _ in range(most):
        move: PlannedMove | None = None
        for move in _candidate_moves(state, order, stuck):
            if move is not None:
                break
            yield None
        if move is None:
            return
        state.remove(move.unit, move.source)
        state.place(move.unit, move.target)
        for machine, difference in ((move.source, -1), (move.target, 1)):
            count = len(state.on[machine])
            del order[bisect_left(order, (count - difference, machine))]
            insort(order, (count, machine))
        yield move


def _candidate_moves(
    state: Placements, order: list[tuple[int, str]], stuck: set[tuple[str, str]]
) -> Iterator[PlannedMove | None]:
    """Try each unit, beginning on the fullest machine, and yield its move to an emptier machine, or None.

    ``order`` has the number of units and the id of each machine, ascending. The target must have at least two units
    fewer, or the move would gain nothing. Units that cannot move are added to ``stuck``, and not tried again.
    """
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
    """Return whether so many of the ``known`` machines are ``lost`` at once that no unit should be moved."""
    return known > 1 and lost / known > BRAKE_SHARE
