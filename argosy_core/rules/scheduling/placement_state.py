"""The scheduler's picture of the cluster, on which ``placement.py`` decides: machines, units, and which is where."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, MutableMapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from enum import Enum
from functools import partial

from sortedcontainers import SortedList

from ..cluster.geography import Geography
from ..cluster.sites import site_of
from ..figures.memory import MemoryUse
from ..network import attachments
from ..records.machines import Devices
from ..unitfile.spec import UnitSpec
from ..volumes.neighbours import Neighbours
from ..volumes.usage import Links, Volumes
from .footprints import SPARE_SHARE, Footprint, service_of
from .image_facts import ImageFacts
from .load import Load
from .machine_order import MachineClass, MachineOrder, Position, size_class
from .members import Members, keep
from .site_index import ServiceIndex, SiteIndex
from .specs import Specs
from .ties import Ties

#: The maximum number of templates whose machines are cached for ``Spread=``.
_TEMPLATES_MAX = 4_096
#: The maximum number of templates that have an order of the machines to themselves.
_OWN_ORDERS_MAX = 8
#: The metadata key that stands for a machine's name in ``Spread=`` and ``Affinity=``.
MACHINE_KEY = "machine"
#: Stands for a machine's site among the failure domains. No file can name it.
SITE_KEY = "\nsite"
#: The metadata key that is set on the machines that have a copy of the store, which are all but the agents.
STORE_FACT = "argosy.store"


class Figure(Enum):
    """What machines can be sorted by. Amounts of memory are negated, so that the best machine always comes first."""

    NONE = 0
    #: The share of the memory that is reserved or estimated.
    MEMORY_SHARE = 1
    #: The larger of that and the reserved share of the processors.
    LARGER_SHARE = 2
    UNUSED = 3
    UNCLAIMED = 4
    SIZE = 5
    SPARE = 6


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
    #: The state of its private network; see :data:`argosy_core.rules.network.attachments.READY`.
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
    #: Whether its container engine answers late, so that other machines are preferred for containers.
    engine_is_slow: bool = False
    #: The seconds for which an engine that is down had already counted as slow.
    engine_waited_s: float = 0.0
    #: The names of its system release, and of the last round that it has completed.
    updates: tuple[str, ...] = ()
    #: Whether its automatic reboot waits for work, so that other machines are preferred for jobs.
    awaits_reboot: bool = False
    #: Whether an update has failed or is being probed on it, so that it takes only the units that all others refuse.
    is_quarantined: bool = False
    #: Whether it runs the ingress although it is drained, in order to probe it after an update.
    admits_ingress: bool = False
    #: The ids of the machines to which its tunnel is broken.
    broken_tunnels: tuple[str, ...] = ()
    #: Whether it is the worse connected end of such a tunnel, so that networked containers prefer other machines.
    lacks_tunnels: bool = False
    #: Whether a program of its private network fails. It then counts as quarantined.
    lacks_programs: bool = False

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
    # These three are unused. They remain because they are released parameters of the constructor.
    _by_share: SortedList[tuple[float, int, str]] | None = None
    _shares: dict[str, tuple[float, int, str]] | None = None
    _resized: set[str] | None = None
    #: The machines that have an instance of each template.
    _hosts: Members | None = None
    #: For each metadata key that ``Spread=`` names, the value of each machine and the number of different values.
    _domains: dict[str, tuple[dict[str, str], int]] = field(default_factory=dict)
    #: The number of instances in each failure domain that has any, by template and by the key that ``Spread=`` names.
    _spreads: dict[str, dict[str, dict[str, int]]] = field(default_factory=dict)
    images: ImageFacts = field(default_factory=ImageFacts)
    #: The measured use of memory on each machine.
    usage: dict[str, MemoryUse] = field(default_factory=dict)
    #: The most that each service was last measured to use on any machine, in bytes for one unit.
    estimates: dict[str, int] = field(default_factory=dict)
    #: The architecture of each machine of the cluster, including the lost ones.
    architectures: dict[str, str] = field(default_factory=dict)
    #: The machines in the order of a figure. With a template's name, its number of instances counts first.
    _orders: dict[tuple[Figure, str], MachineOrder] = field(default_factory=dict)
    #: For each template without an order of its own, how many machines that has made searches pass over.
    _detours: dict[str, int] = field(default_factory=dict)
    #: The estimated memory of the units on each machine.
    _footprints: dict[str, Footprint] = field(default_factory=dict)
    #: The update for which machines are being drained, and the units that this displaces.
    update: str = ""
    evacuees: set[str] = field(default_factory=set)
    #: By unit, the machine that takes it back after a failed drain.
    recalled: dict[str, str] = field(default_factory=dict)
    geography: Geography = field(default_factory=Geography)
    _sites: SiteIndex | None = None
    _services: ServiceIndex | None = None
    #: For each metadata key that ``Spread=`` names, its values among the machines of each site.
    _site_domains: dict[str, Members] = field(default_factory=dict)
    ties: Ties = field(default_factory=Ties)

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
        self.services()
        self._hosts_of("")
        for machine in machines:
            self.load(machine)
            self.footprint(machine)
            self.binding(machine)

    def forget(self, machine: str) -> None:
        """Free the memory that is kept for a machine, after it was dropped and its units were removed."""
        self.on.pop(machine, None)
        self._loads.pop(machine, None)
        self._footprints.pop(machine, None)
        self._spreads = {}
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
        self._note_resized(machine)
        self._count(self.rules(unit), machine, 1)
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
        self._count(self.rules(unit), machine, -1)
        if machine in self._binding:
            self._binding[machine].discard(unit)

    def set_machine(self, candidate: Candidate) -> None:
        """Add or update a machine."""
        if candidate.id not in self.machines and self._by_load is not None:
            self._by_load.add((len(self.on.get(candidate.id, ())), candidate.id))
        self.machines[candidate.id] = candidate
        self.architectures[candidate.id] = candidate.architecture
        self._note_machine(candidate.id, site_of(dict(candidate.metadata)), candidate.draining or candidate.shuts_down)

    def _note_machine(self, machine: str, site: str | None, is_emptying: bool = False) -> None:
        """Update the indexes that depend on a machine's labels. ``site`` is None if the machine is gone."""
        self._domains = {}
        self._site_domains = {}
        self._spreads = {}
        self._note_resized(machine)
        if self._sites is not None:
            were_too_many = self._sites.are_too_many
            self._sites.update(machine, site, is_emptying)
            if self._sites.are_too_many != were_too_many:
                self._orders = {}

    def sites(self) -> SiteIndex:
        """Return the sites of the live machines."""
        if self._sites is None:
            self._sites = SiteIndex()
            for machine, candidate in self.machines.items():
                is_emptying = candidate.draining or candidate.shuts_down
                self._sites.update(machine, site_of(dict(candidate.metadata)), is_emptying)
        return self._sites

    def services(self) -> ServiceIndex:
        """Return the services of the applications."""
        if self._services is None:
            self._services = ServiceIndex()
            for spec in self.units.values():
                self._services.count(spec, 1)
        return self._services

    def machines_of(self, service: str) -> AbstractSet[str]:
        """Return the machines of a service, which is named after its template or its only unit."""
        return self._hosts_of(service) if "@." in service else self.where.get(service, frozenset())

    def set_update(self, update: str) -> None:
        """Name the update for which machines are being drained. Those that have it form size classes of their own."""
        if update != self.update:
            self.update = update
            self._orders = {}

    def drop_machine(self, machine: str) -> None:
        """Remove a machine from the candidates. The caller removes its units separately."""
        self._note_machine(machine, None)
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
            if self._services is not None and known is not None:
                self._services.count(known, 1 if is_member else -1)
            if self._pods is not None and known is not None and known.container is not None and known.container.pod:
                keep(self._pods, known.container.pod, unit, is_member)
        for machine in self.where.get(unit, ()):
            self._note_resized(machine)
            if machine in self._binding:
                self._binding[machine].discard(unit)
                if self._constrains_neighbours(unit):
                    self._binding[machine].add(unit)
            self._count(before, machine, -1)
            self._count(spec, machine, 1)

    def _count(self, spec: UnitSpec | None, machine: str, sign: int) -> None:
        """Add (1) or subtract (-1) a unit with this spec in the totals of a machine."""
        if self._spreads:
            self._count_in_domains(spec, machine, sign)
        if machine in self._loads:
            self._loads[machine].count(spec, sign)
        if self._hosts is not None and spec is not None and spec.name.template:
            template = spec.name.template
            keep(self._hosts, template, machine, template in self.load(machine).instances)
        if machine in self._footprints:
            self._count_memory(spec, machine, sign)

    def by_load(self) -> Iterable[str]:
        """Yield the ids of the machines, ordered by their number of units and then by id."""
        if self._by_load is None or len(self._by_load) != len(self.machines):
            self._by_load = SortedList((len(self.on.get(machine, ())), machine) for machine in self.machines)
        for _, machine in self._by_load:  # mypyc would turn a generator expression into a list of all machines.
            yield machine

    def _note_resized(self, machine: str) -> None:
        for order in self._orders.values():
            order.stale.add(machine)

    def figure(self, figure: Figure, machine: Candidate) -> float:
        """Return a figure of a machine. If its size is not known, it counts as unlimited."""
        if figure is Figure.NONE:
            return 0.0
        if figure is Figure.UNUSED:
            return -self.unused_memory(machine)
        if figure is Figure.SPARE:
            return -self.spare_memory(machine)
        if figure is Figure.UNCLAIMED:
            return -self.unclaimed_memory(machine)
        if figure is Figure.SIZE:
            return -float(machine.memory or math.inf)
        share = round(self.footprint(machine.id).claimed / machine.memory, 3) if machine.memory else 0.0
        return share if figure is Figure.MEMORY_SHARE else max(share, reserved_share(machine, self))

    def most(self, figure: Figure, among: MachineClass) -> float:
        """Return the largest amount of memory of some kind that any machine of a class has."""
        for position in self.ordered(figure)[among]:
            return -position[1]
        return 0.0

    def ordered(self, figure: Figure, template: str = "") -> Mapping[MachineClass, Iterable[Position]]:
        """Return the machines of each class by a figure, then by their number of units, then by id.

        Once the searches for a template have passed over as many machines as there are, it is worth an order of its
        own, in which its number of instances counts first. Until then, all positions state 0 instances.
        """
        if (figure, template) not in self._orders and self._detours.get(template, 0) < len(self.machines):
            template = ""
        if (figure, template) not in self._orders:
            own_orders = [key for key in self._orders if key[1]]
            if len(own_orders) >= _OWN_ORDERS_MAX:
                del self._orders[own_orders[0]]
            self._detours.pop(template, None)
            self._orders[figure, template] = MachineOrder(self.machines)
        order = self._orders[figure, template]
        # Changes of `leaving` are not reported, so those machines stay suspect.
        suspects = list(self.leaving) if figure is Figure.LARGER_SHARE else []
        order.stale.update(suspects)
        positions = order.refreshed(partial(self._position, figure, template))
        order.stale.update(suspects)
        return positions

    def _position(self, figure: Figure, template: str, machine: str) -> Position | None:
        candidate = self.machines.get(machine)
        if candidate is None:
            return None
        replicas = self.load(machine).instances.get(template, 0)
        return (
            replicas,
            self.figure(figure, candidate),
            len(self.on.get(machine, ())),
            machine,
            (2 * size_class(candidate.memory) + int(self.update in candidate.updates), self.sites().class_of(machine)),
        )

    def note_detour(self, template: str) -> None:
        """Count a machine that a search has passed over, because it already has an instance of the template."""
        if len(self._detours) >= _TEMPLATES_MAX:
            self._detours = {}
        add_count(self._detours, template, 1)

    def _hosts_of(self, template: str) -> AbstractSet[str]:
        """Return the machines that have an instance of a template."""
        if self._hosts is None:
            self._hosts = {}
            for machine in self.on:
                for hosted in self.load(machine).instances:
                    keep(self._hosts, hosted, machine, True)
        return self._hosts.get(template, frozenset())

    def _domains_of(self, key: str) -> tuple[dict[str, str], int]:
        """Return each machine's value of a key, and the number of different values."""
        if key == SITE_KEY:
            return self.sites().by_machine, len(self.sites().sizes)
        if key not in self._domains:
            values = {machine: candidate.facts.get(key, "") for machine, candidate in self.machines.items()}
            self._domains[key] = (values, len(set(values.values())))
        return self._domains[key]

    def _domains_in(self, key: str, among: MachineClass) -> AbstractSet[str]:
        """Return the values that a key has in the site of a class."""
        if key not in self._site_domains:
            self._site_domains[key] = {}
            for machine, value in self._domains_of(key)[0].items():
                keep(self._site_domains[key], self.sites().class_of(machine), value, True)
        return self._site_domains[key][among[1]]

    def _spread_of(self, template: str, key: str) -> dict[str, int]:
        """Return the number of a template's instances for each value of a key. The caller must not change it."""
        if template not in self._spreads and len(self._spreads) >= _TEMPLATES_MAX:
            self._spreads = {}
        by_key = self._spreads.setdefault(template, {})
        if key not in by_key:
            domains = self._domains_of(key)[0]
            counts: dict[str, int] = {}
            for machine in self._hosts_of(template):
                if machine in domains:
                    add_count(counts, domains[machine], self.load(machine).instances.get(template, 0))
            by_key[key] = counts
        return by_key[key]

    def _count_in_domains(self, spec: UnitSpec | None, machine: str, sign: int) -> None:
        """Add (1) or subtract (-1) a unit with this spec in the failure domains of a machine."""
        if spec is not None and machine in self.machines:
            for key, counts in self._spreads.get(spec.name.template, {}).items():
                add_count(counts, self._domains_of(key)[0][machine], sign)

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

    # -- estimated memory --------------------------------------------------------------------

    def set_usage(self, machine: str, usage: MemoryUse | None) -> None:
        """Set what was measured on a machine, or forget it."""
        if usage is None:
            self.usage.pop(machine, None)
        else:
            self.usage[machine] = usage
        self._estimate_again(machine)
        if machine in self.machines:  # Otherwise the next choice might have to add up the units of all machines.
            self.footprint(machine)

    def set_estimate(self, service: str, size: int) -> None:
        """Set the bytes that a unit of a service needs on a machine where it was not measured. 0 forgets them."""
        if size:
            self.estimates[service] = size
        else:
            self.estimates.pop(service, None)
        for machine in self.machines_of(service):
            if machine not in self.usage or service not in self.usage[machine].services:
                self._estimate_again(machine)

    def _estimate_again(self, machine: str) -> None:
        self._footprints.pop(machine, None)
        self._note_resized(machine)

    def _count_memory(self, spec: UnitSpec | None, machine: str, sign: int) -> None:
        if spec is None:
            return
        service = service_of(spec)
        usage = self.usage.get(machine)
        measured = usage.services.get(service, 0) if usage is not None else 0
        may_have_ended = spec.type == "oneshot"
        if not measured and not may_have_ended:
            measured = self.estimates.get(service, 0)
        self._footprints[machine].count(spec, measured, sign, may_have_ended)

    def footprint(self, machine: str) -> Footprint:
        """Return the memory of the units that are placed on a machine."""
        if machine not in self._footprints:
            self._footprints[machine] = Footprint()
            for unit in self.on.get(machine, ()):
                self._count_memory(self.rules(unit), machine, 1)
        return self._footprints[machine]

    def need(self, specs: list[UnitSpec]) -> Footprint:
        """Return the memory that these units would take on another machine."""
        need = Footprint()
        for spec in specs:
            need.count(spec, self.estimates.get(service_of(spec), 0))
        return need

    def unused_memory(self, machine: Candidate) -> float:
        """Return the bytes that neither a machine's system nor its units are known to need. They may be negative."""
        if not machine.memory:
            return math.inf
        usage = self.usage.get(machine.id)
        system = usage.system if usage is not None else 0
        return float(machine.memory - system - self.footprint(machine.id).used)

    def spare_memory(self, machine: Candidate) -> float:
        """Return the bytes that a machine can give before it is short of memory, which only measurements can show."""
        return self.unused_memory(machine) - (SPARE_SHARE * machine.memory if machine.id in self.usage else 0.0)

    def unclaimed_memory(self, machine: Candidate) -> float:
        """Return the bytes that would be left on a machine if its units took all that they may need."""
        footprint = self.footprint(machine.id)
        return self.unused_memory(machine) + footprint.used - footprint.claimed


def add_count(counts: dict[str, int], name: str, difference: int) -> None:
    """Change a count, and leave it out if it becomes zero."""
    count = counts.get(name, 0) + difference
    if count:
        counts[name] = count
    else:
        counts.pop(name, None)


def template_of(state: Placements, unit: str) -> str:
    """Return the name of a unit's template, or an empty string if it is not an instance or has no spec."""
    spec = state.rules(unit)
    return spec.name.template if spec is not None else ""


def reserved_share(candidate: Candidate, state: Placements) -> float:
    """Return the larger of the reserved shares of a machine's processors and memory. An unknown size counts as 0."""
    cpus, memory = state.reserved(candidate.id)
    shares = [cpus / candidate.cpus if candidate.cpus else 0.0, memory / candidate.memory if candidate.memory else 0.0]
    return round(max(shares), 3)
