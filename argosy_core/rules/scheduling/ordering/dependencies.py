"""Dependencies between units, wherever in the cluster they run (systemd.unit(5)).

:func:`plan` says which other units an operator's command affects: a start includes what the unit
requires, a stop and a restart include the units that require it.  :class:`Graph` decides whether a
unit may start, stay up or stop, from the present phases of the others, so that no lost event matters.
Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from graphlib import CycleError, TopologicalSorter

from ...records import Desired, StateRecord, UnitRecord
from ...unitfile import names
from ...unitfile.spec import RESTART_WITH, START_ORDER, UnitSpec
from .components import components

#: Keys whose units are started with the unit.
_PULLS = ("Wants", "Requires", "BindsTo", "Upholds")
#: Keys through which a stop or restart of the named unit propagates to this one.
_FOLLOWS = ("Requires", "Requisite", "BindsTo", "PartOf")


class Phase(Enum):
    """The state of a unit, as it matters to the units that depend on it."""

    OFF = "not started"
    WAITING = "about to start"
    STARTING = "starting"
    UNWELL = "not healthy"
    UP = "up"
    DONE = "done"
    FAILED = "failed"
    STOPPING = "stopping"


_ENDED = (Phase.FAILED, Phase.DONE)


@dataclass(frozen=True, slots=True)
class Hold:
    """Why a unit may not run now; ``blocked``: waiting does not help."""

    reason: str
    blocked: bool = False
    #: Whether it waits for a unit that has its storage, and is stopping.
    awaits_stop: bool = False
    #: Whether an earlier run of the unit must stop meanwhile: it waits for a job.
    needs_stop: bool = False
    #: The unit that it comes after, if that is stopping.
    stopping: str = ""


def phase(wanted: UnitRecord, is_released: bool, states: Iterable[StateRecord]) -> Phase:
    """The phase of a unit; ``is_released``: its machine may start it."""
    found = {_phase_of(state, state.run_id == wanted.run_id) for state in states}
    if Phase.STOPPING in found:
        return Phase.STOPPING
    if wanted.desired is not Desired.LAUNCHED:
        return Phase.STOPPING if found & {Phase.STARTING, Phase.UNWELL, Phase.UP} else Phase.OFF
    if not is_released:
        return Phase.WAITING
    order = (Phase.FAILED, Phase.WAITING, Phase.STARTING, Phase.UNWELL, Phase.UP, Phase.DONE)
    return next((first for first in order if first in found), Phase.WAITING)


def outcome(wanted: UnitRecord, state: StateRecord) -> str:
    """``OnFailure`` or ``OnSuccess`` for a unit that has ended by itself; else empty."""
    if wanted.desired is not Desired.LAUNCHED and state.active != "failed":
        return ""
    ended = _phase_of(state, state.run_id == wanted.run_id)
    is_success = ended is Phase.DONE and state.result == "success" and bool(state.last_exit)
    return "OnFailure" if ended is Phase.FAILED else "OnSuccess" if is_success else ""


def _phase_of(state: StateRecord, is_current: bool) -> Phase:
    """The phase of a unit on one machine; ``is_current``: the state is of the run that is wanted."""
    if state.active == "deactivating":
        return Phase.STOPPING
    if not is_current:
        return Phase.STOPPING if state.is_busy else Phase.WAITING
    if state.active in ("active", "reloading"):
        return Phase.UNWELL if state.health == "failing" else Phase.UP
    if state.active == "activating":
        return Phase.STARTING
    if state.active == "failed":
        return Phase.FAILED
    if not state.last_exit and not state.problem:
        return Phase.WAITING  # it has not begun
    return Phase.DONE if state.result in ("success", "exec-condition") else Phase.FAILED


def started_after(spec: UnitSpec) -> list[str]:
    """The services that a unit names in the keys of :data:`START_ORDER`."""
    return [service for key in START_ORDER for service in spec.related.get(key, ())]


@dataclass(slots=True)
class Graph:
    """The dependencies of units; those on units that do not exist are ignored."""

    specs: Mapping[str, UnitSpec]
    after: dict[str, set[str]] = field(default_factory=dict)
    #: by unit, the units that are ordered after it
    followers: dict[str, set[str]] = field(default_factory=dict)
    #: units to which another one is bound that does not come after them
    _circular: set[str] = field(default_factory=set, init=False)
    #: by each service in a key of :data:`START_ORDER`: the units that name it, and its own units
    clients: dict[str, list[str]] = field(default_factory=dict, init=False)
    members: dict[str, list[str]] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        bindings: list[tuple[str, str]] = []
        for unit, spec in self.specs.items():
            if not spec.related or spec.name.is_template:
                continue
            for other in spec.related.get("Before", ()):
                self._order(unit, other)
            for other in spec.related.get("After", ()):
                self._order(other, unit)
            bindings += [(other, unit) for other in spec.related.get("BindsTo", ()) if other != unit]
            for service in started_after(spec):
                self.clients.setdefault(service, []).append(unit)
        self._order_bound(bindings)
        for unit in self.specs if self.clients else ():
            for service in self.services_of(unit):
                self.members.setdefault(service, []).append(unit)

    def services_of(self, unit: str) -> list[str]:
        """The names by which others start after a unit: its own, and that of its template."""
        spec = self.specs.get(unit)
        if spec is None or spec.name.is_template:
            return []
        return [service for service in (unit, spec.name.template) if service in self.clients]

    def _predecessors(self, name: str) -> list[str]:
        """What a unit waits for.  A template waits for its instances, which saves an edge for each pair of units."""
        spec = self.specs.get(name)
        if spec is None or spec.name.is_template:
            return self.members.get(name, [])
        return [*self.after.get(name, ()), *started_after(spec)]

    def _order_bound(self, bindings: list[tuple[str, str]]) -> None:
        """Order each unit after the one that it is bound to, unless that closes a cycle.

        In systemd, BindsTo= orders nothing, so a sidekick may come before the unit that it is bound to.
        """
        implied = {
            (first, then) for first, then in bindings if first in self.specs and not self._comes_after(then, first)
        }
        if not implied:
            return
        for first, then in implied:
            self._order(first, then)
        component = components(self.followers, self.after)
        for first, then in implied:
            if component[first] == component[then]:
                self.after[then].remove(first)
                self.followers[first].remove(then)
                self._circular.add(first)

    def _comes_after(self, unit: str, other: str) -> bool:
        return other in self.after.get(unit, ())

    def _order(self, first: str, then: str) -> None:
        if first != then and first in self.specs and then in self.specs:
            self.after.setdefault(then, set()).add(first)
            self.followers.setdefault(first, set()).add(then)

    @property
    def involved(self) -> set[str]:
        """Units that depend on others, or that others depend on."""
        found = {unit for unit, spec in self.specs.items() if spec.related}
        for unit in list(found):
            for others in self.specs[unit].related.values():
                found.update(other for other in others if other in self.specs)
        return found.union(*self.members.values())

    def cycle(self, among: Iterable[str]) -> list[str]:
        """Units that would wait for each other, each for the next one in the list; empty if there are none."""
        waiting: set[str] = set()
        queue = list(among)
        while queue:
            unit = queue.pop()
            if unit not in waiting:
                waiting.add(unit)
                queue += self._predecessors(unit)
        try:
            TopologicalSorter({unit: self._predecessors(unit) for unit in waiting}).prepare()
        except CycleError as error:
            units: list[str] = error.args[1][:0:-1]  # each came after the one before it
            first = units.index(min(units))
            return [*units[first:], *units[: first + 1]]
        return []

    def may_start(self, unit: str, phase_of: Callable[[str], Phase]) -> Hold | None:
        """Why a unit may not start yet."""
        waits: Hold | None = None
        related = self.specs[unit].related
        for other in sorted(self.after.get(unit, ())):
            now = phase_of(other)
            if now is Phase.UNWELL and self.specs[unit].retries and self.specs[other].serves_early:
                continue
            if now in (Phase.WAITING, Phase.STARTING, Phase.UNWELL, Phase.STOPPING):
                waits = waits or Hold(
                    f"it comes after {other}, which is {now.value}",
                    needs_stop=self.specs[other].type == "oneshot",
                    stopping=other if now is Phase.STOPPING else "",
                )
        for key in ("Requires", "Requisite", "BindsTo"):
            for other in related.get(key, ()):
                if other not in self.specs:
                    continue
                now = phase_of(other)
                missing = now in (Phase.OFF, Phase.FAILED) or (now is Phase.DONE and key != "Requires")
                if missing and (now is Phase.OFF or key == "BindsTo" or self._comes_after(unit, other)):
                    return Hold(f"{key}={other}, which is {now.value}", blocked=now is not Phase.OFF)
        return waits

    def may_stay(self, unit: str, phase_of: Callable[[str], Phase]) -> Hold | None:
        """Why a unit that is up must stop: a unit that it is bound to is not up.

        A unit that does not come after the other one stays while that starts and stops.
        """
        if unit in self._circular and phase_of(unit) in _ENDED:
            return None  # it keeps its result; otherwise the units would start each other for ever
        for other in self.specs[unit].related.get("BindsTo", ()):
            if other not in self.specs or (now := phase_of(other)) in (Phase.UP, Phase.UNWELL):
                continue
            if now is Phase.OFF or now in _ENDED or self._comes_after(unit, other):
                return Hold(f"BindsTo={other}, which is {now.value}", blocked=now in _ENDED)
        return None

    def must_linger(self, unit: str, stops: Callable[[str], bool]) -> str:
        """The unit that has to stop before this one does, because it comes after it; empty for none."""
        return next((other for other in sorted(self.followers.get(unit, ())) if stops(other)), "")


@dataclass(slots=True)
class Plan:
    """The effects of a command on units other than those that it names, in order."""

    launch: list[str] = field(default_factory=list)
    stop: list[str] = field(default_factory=list)
    restart: list[str] = field(default_factory=list)
    #: (unit, other): the unit may be started only if the other is up
    requisites: list[tuple[str, str]] = field(default_factory=list)


def plan(
    verb: str,
    units: list[str],
    specs: Mapping[str, UnitSpec],
    find: Callable[[str], UnitSpec | None],
    instances: Callable[[str], list[str]] = lambda _: [],
) -> Plan:
    """What ``start``, ``stop`` or ``restart`` of units does to others.

    ``specs`` has the units that exist; ``find`` also those that a template could make.  ``instances`` gives
    the stored ones of a template.
    """
    return _start_plan(units, specs, find, instances) if verb == "start" else _stop_plan(verb, units, specs)


def _start_plan(
    units: list[str],
    specs: Mapping[str, UnitSpec],
    find: Callable[[str], UnitSpec | None],
    instances: Callable[[str], list[str]],
) -> Plan:
    out = Plan()
    services = set[str]()
    seen = set(units)
    queue = list(units)
    for unit in queue:  # the queue grows during the loop
        spec = find(unit)
        if spec is None:
            continue
        is_pod = spec.container is not None and spec.container.is_pod
        members = _started_with(unit, specs) if is_pod else []
        for service in (service for service in started_after(spec) if service not in services):
            services.add(service)
            members += instances(service) if names.parse(service).is_template else [service]
        for other in (*(other for key in _PULLS for other in spec.related.get(key, ())), *members):
            if other not in seen and find(other) is not None:
                seen.add(other)
                queue.append(other)
                out.launch.append(other)
        out.requisites += [(unit, other) for other in spec.related.get("Requisite", ()) if other in specs]
    opponents = _naming(specs, ("Conflicts",))
    for unit in sorted(seen):
        spec = find(unit)
        against = list(spec.related.get("Conflicts", ())) if spec is not None else []
        against += opponents.get(unit, ())
        out.stop += [other for other in dict.fromkeys(against) if other in specs and other not in seen]
    return out


def _started_with(pod: str, specs: Mapping[str, UnitSpec]) -> list[str]:
    """The containers that a pod wants, as in Quadlet: all but those with StartWithPod=no."""
    return [
        unit
        for unit, spec in sorted(specs.items())
        if (inner := spec.container) is not None and inner.pod == pod and inner.starts_with_pod
        if not spec.name.is_template
    ]


def _stop_plan(verb: str, units: list[str], specs: Mapping[str, UnitSpec]) -> Plan:
    seen = set(units)
    queue = list(units)
    dependents = _naming(specs, _FOLLOWS)
    clients = _naming(specs, (RESTART_WITH,)) if verb == "restart" else {}
    for unit in queue:  # the queue grows during the loop
        restarted = [*clients.pop(unit, ()), *clients.pop(names.parse(unit).template, ())] if clients else []
        for other in sorted([*dependents.get(unit, ()), *restarted]):
            if other not in seen:
                seen.add(other)
                queue.append(other)
    found = queue[len(units) :]
    return Plan(stop=found) if verb == "stop" else Plan(restart=found)


def _naming(specs: Mapping[str, UnitSpec], keys: tuple[str, ...]) -> dict[str, list[str]]:
    """By unit, the units that name it in one of these keys."""
    found: dict[str, list[str]] = {}
    for unit, spec in specs.items():
        for key in keys:
            for other in spec.related.get(key, ()):
                found.setdefault(other, []).append(unit)
    return found
