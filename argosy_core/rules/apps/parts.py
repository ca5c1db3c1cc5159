"""Pure functions that turn checked unit files into a release, and work out what it changes and in which order.

Each unit file becomes a *part* of the release: a service, a template with its instances, a job or a timer.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache

from msgspec.structs import replace

from ..deploy.health import Run
from ..deploy.migrations import Migrations
from ..files.layout import synced_versions
from ..graph import reachable
from ..records import RolloutKind, RolloutPhase, RolloutRecord
from ..scheduling.ordering.dependencies import Graph, started_after
from ..unitfile import names, parser, syntax
from ..unitfile.spec import START_ORDER, START_REQUIRES, UnitSpec
from ..unitfile.timers.timer import TimerSpec
from .project import ProjectError
from .records import UNITS_MAX, Change, Contents, Part

#: The keys of a unit file that name the units without which it does not start.
_REQUIRES = ("Requires", "Requisite", "BindsTo", START_REQUIRES)
#: The keys of a unit file that name the units that are started together with it.
_STARTS = ("Wants", "Requires", "BindsTo", "Upholds", *START_ORDER)


@dataclass(frozen=True, slots=True)
class Seen:
    """The current state of one part in the cluster: what is stored under its name, and how its units are doing."""

    #: The hash of the stored unit or template, or an empty string if there is none.
    hash: str = ""
    #: The number of instances that is stored for a template.
    replicas: int | None = None
    #: The health of the unit itself, or of each instance of a template.
    runs: Mapping[str, Run] = field(default_factory=dict)
    #: The most recent rollout, which may have ended.
    rollout: RolloutRecord | None = None
    #: Whether the name is taken by a unit that does not belong to the application.
    is_foreign: bool = False
    #: The health of the surge instances of a start-first rollout.
    beside: Mapping[str, Run] = field(default_factory=dict)
    #: The storage that each unit writes to. The empty name has the storage that the template or a rollout may give to
    #: the instances.
    writes: Mapping[str, Collection[str]] = field(default_factory=dict)

    @property
    def active(self) -> RolloutRecord | None:
        """The rollout that is in progress, or None if there is none."""
        return self.rollout if self.rollout is not None and not self.rollout.phase.is_over else None

    @property
    def is_replacing(self) -> bool:
        """Whether a unit has started first, and the run that it replaces has yet to end."""
        return any(run.state.is_replacing for run in self.runs.values())

    def is_only_monitored(self, part: Part) -> bool:
        """Return whether a rollout has brought all units to the file of ``part``, and none has shown a fault since."""
        active = self.active
        if active is None or active.phase is not RolloutPhase.ROLLING or active.kind is RolloutKind.GLOBAL:
            return False
        states = (run.state for run in self.runs.values())
        return not active.failed and all(one.version == part.hash and one.well and not one.restarts for one in states)

    def differs(self, part: Part) -> bool:
        """Return whether the stored unit, template or any instance has a different unit file than ``part``."""
        hashes = (self.hash, *(run.state.version for run in self.runs.values()))
        return bool(self.hash) and any(stored_hash != part.hash for stored_hash in hashes)

    def surplus(self, part: Part) -> list[str]:
        """Return the numbered instances that exist but that ``part`` does not want, as after scaling down."""
        wanted = set(part.units)
        numbered = (unit for unit in self.runs if names.parse(unit).instance.isdigit())
        return [unit for unit in numbered if unit not in wanted] if part.replicas is not None else []

    def is_up(self, unit: str) -> bool:
        """Return whether a unit has been started, and is healthy or has completed."""
        return unit in self.runs and self.runs[unit].is_launched and self.runs[unit].state.well


def migrations_in(seen: Mapping[str, Seen]) -> Migrations:
    """Return the migrations of an application, given the state of its parts."""
    runs = (pair for part in seen.values() for pair in (*part.runs.items(), *part.beside.items()))
    return Migrations((unit, run.state) for unit, run in runs)


def is_starting_at_work(part: Part, seen: Seen) -> bool:
    """Return whether a unit with the file of a part has yet to answer, but works on data, as in a migration."""
    return any(run.state.is_at_work and run.state.version == part.hash for run in seen.runs.values())


def contents_of(
    texts: Mapping[str, str],
    services: Mapping[str, UnitSpec],
    timers: Mapping[str, TimerSpec],
    replicas: Mapping[str, int],
) -> Contents:
    """Build the parts of a release from its unit files, and resolve the dependencies between them.

    ``texts`` has the text of every file, ``services`` and ``timers`` their parsed forms, and ``replicas`` the number of
    instances of each template. Raise :class:`ProjectError` if the files do not form a valid application, for example
    because their dependencies have a cycle.
    """
    aliases = {alias: name for name, spec in services.items() for alias in spec.aliases}

    @cache
    def part_of(unit: str) -> str:
        """Return the part that a unit, instance or alias belongs to, or an empty string if it is not in the release."""
        candidates = (aliases.get(name, name) for name in (unit, names.parse(unit).template))
        return next((name for name in candidates if name in texts), "")

    def named(spec: UnitSpec, keys: Iterable[str]) -> list[str]:
        """Return the units that a unit file names in these keys."""
        return [unit for key in keys for unit in spec.related.get(key, ())]

    _check(texts, services, replicas)
    specs = _runnable(texts, services, replicas)
    # The release does not start the units that only a timer, or the success or failure of another unit, starts.
    triggered = {timer.unit for timer in timers.values()}
    triggered |= {unit for spec in specs.values() for unit in named(spec, ("OnFailure", "OnSuccess"))}
    triggered = {aliases.get(unit, unit) for unit in triggered}
    untriggered = [spec for unit, spec in specs.items() if unit not in triggered]
    triggered -= {aliases.get(unit, unit) for spec in untriggered for unit in named(spec, _STARTS)}
    graph = Graph({unit: _resolve_aliases(spec, aliases) for unit, spec in specs.items()})
    cycle = graph.cycle(specs)
    if cycle:
        raise ProjectError(f"these units would wait for each other for ever: {' after '.join(cycle)}")
    parts = {}
    units_by_part: dict[str, list[str]] = {}
    for unit in specs:
        units_by_part.setdefault(part_of(unit), []).append(unit)
    for name, text in sorted(texts.items()):
        digest = parser.content_hash(text)
        if name in timers:
            units = () if names.parse(name).is_template else (name,)
            parts[name] = Part(text, digest, units, after=_other_parts(name, [part_of(timers[name].unit)]))
            continue
        spec = services[name]
        own_units = units_by_part.get(name, [])
        earlier = [other for unit in own_units for other in (*graph.after.get(unit, ()), *started_after(specs[unit]))]
        parts[name] = Part(
            content=text,
            hash=digest,
            units=tuple(unit for unit in own_units if unit not in triggered),
            replicas=replicas.get(name),
            is_job=spec.type == "oneshot" and not spec.is_global,
            has_image=spec.container is not None,
            serves_early=spec.serves_early,
            retries=spec.retries,
            policy=replace(spec.update, on_failure="rollback"),
            after=_other_parts(name, map(part_of, earlier)),
            requires=_other_parts(
                name, (part_of(other) for unit in own_units for other in named(specs[unit], _REQUIRES))
            ),
            synced=synced_versions(spec),
        )
    return Contents(parts)


def dependents_first(parts: Mapping[str, Part]) -> Iterator[set[str]]:
    """Yield the parts in the order in which they stop, as groups whose members can stop together."""
    left = set(parts)
    while left:
        wave = left.difference(*(parts[part].after for part in left)) or left  # Templates may form a cycle.
        yield wave
        left = left - wave


def _check(texts: Mapping[str, str], services: Mapping[str, UnitSpec], replicas: Mapping[str, int]) -> None:
    """Raise :class:`ProjectError` for unit files and replica counts that an application cannot have."""
    for name in texts:
        template = names.parse(name).template
        if template in texts:
            raise ProjectError(f"{name} is an instance of {template}: give it a drop-in instead of a file of its own")
        if name in services and services[name].remove_after != syntax.INFINITY:
            raise ProjectError(f"{name}: RemoveAfter= is not for applications: every deployment would run it again")
    for name, count in replicas.items():
        if name not in services or not names.parse(name).is_template or count < 0:
            raise ProjectError(f"{name}: Replicas= is for templates (NAME@.service), and must not be negative")
    _check_unit_count(len(texts) + sum(replicas.values()))


def _check_unit_count(count: int) -> None:
    if count > UNITS_MAX:
        raise ProjectError(f"app_units_max: an application has at most {UNITS_MAX} units, counted with instances")


def _runnable(
    texts: Mapping[str, str], services: Mapping[str, UnitSpec], replicas: Mapping[str, int]
) -> dict[str, UnitSpec]:
    """Return the parsed file of every service that can run, by unit name.

    These are the services that are not templates, the numbered instances of templates, and any further instances that
    one of them starts through a dependency.
    """
    specs = {name: spec for name, spec in services.items() if not spec.name.is_template}
    for name, count in replicas.items():
        for unit in (name.replace("@", f"@{number}") for number in range(1, count + 1)):
            specs[unit] = parser.load_shared(unit, texts[name])
    queue = list(specs.values())
    for spec in queue:  # The queue grows during the loop.
        for unit in (unit for key in _STARTS for unit in spec.related.get(key, ())):
            if unit in specs:
                continue
            template = names.parse(unit).template
            if template in services:
                specs[unit] = parser.load_shared(unit, texts[template])
                queue.append(specs[unit])
                _check_unit_count(len(specs))
    return specs


def _resolve_aliases(spec: UnitSpec, aliases: Mapping[str, str]) -> UnitSpec:
    """Return a parsed unit file whose dependencies name units by their real names instead of their aliases."""
    related = {key: [aliases.get(unit, unit) for unit in units] for key, units in spec.related.items()}
    return replace(spec, related=related) if aliases else spec


def _other_parts(name: str, part_names: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct part names in order, without the part ``name`` itself and without the empty name."""
    return tuple(sorted(set(part_names) - {"", name}))


def changes(new: Contents, old: Contents, seen: Mapping[str, Seen]) -> dict[str, Change]:
    """Return what must be done to each part so that the stored units match the release ``new``.

    Parts that need no change are left out. Parts of the ``old`` release or in the store that ``new`` lacks are
    destroyed.
    """
    needed = {}
    for name, part in new.parts.items():
        change = _change(part, seen[name])
        if change:
            needed[name] = change
    stored = [name for name, state in sorted(seen.items()) if (state.hash or state.runs) and not state.is_foreign]
    return needed | {name: Change.DESTROY for name in (*old.parts, *stored) if name not in new.parts}


def _change(part: Part, seen: Seen) -> Change | None:
    """Return the change that one part needs, or None if it is already running as the release wants."""
    if not seen.hash:
        return Change.CREATE
    if seen.differs(part) or seen.active is not None:
        return Change.UPDATE
    if seen.replicas != part.replicas or seen.surplus(part) or any(unit not in seen.runs for unit in part.units):
        return Change.SCALE
    runs = [seen.runs[unit] for unit in part.units]
    return Change.START if any(not run.is_launched or run.state.failed for run in runs) else None


def order(
    new: Contents,
    changed: Mapping[str, Change],
    seen: Mapping[str, Seen],
    is_first: bool,
    stopping: Collection[str] = (),
    due: Collection[str] = (),
) -> dict[str, tuple[str, ...]]:
    """Return, for each part that is created or changed, the parts that must be up before its turn comes.

    Jobs that other parts depend on, such as migrations, are *gates*: they run before any service is changed, so that
    their failure leaves the services untouched. Only the services that a gate needs, and that are down, come before it.
    The first release (``is_first``) has no running services to protect, so each part waits only for its own
    dependencies.

    ``stopping`` names the parts that hand over storage, and so may be down before their turn. ``due`` names the jobs
    that prepare services of this release. Such a gate comes after those services, which come after the other gates.
    """
    parts = new.parts
    changed_parts = [name for name in changed if name in parts]
    before = {name: reachable(name, lambda other_part: parts[other_part].after) for name in changed_parts}
    required = {name: reachable(name, lambda other_part: parts[other_part].requires) for name in changed_parts}
    needed = {other for part in parts.values() if part.units for other in (*part.after, *part.requires)}
    gates = {name for name in changed_parts if parts[name].is_job and parts[name].units and name in needed}
    down = {name for name in changed_parts if name in stopping or not any(map(seen[name].is_up, parts[name].units))}
    needs = {gate: reachable(gate, lambda other: parts[other].after + parts[other].requires) for gate in gates}
    first_gates = {gate for gate in gates if gate not in due and needs[gate].isdisjoint(due)}
    earliest = first_gates | down.intersection(other for gate in first_gates for other in needs[gate])
    early = gates | down.intersection(other for gate in gates for other in needs[gate])
    early |= {other for gate in gates.intersection(due) for other in before[gate] if other in changed}
    waits = {}
    for name in changed_parts:
        if name in earliest:
            first = before[name] & earliest
        elif name in early:
            first = (before[name] & early) | first_gates
        else:
            first = before[name].intersection(changed_parts) | (set() if is_first else gates)
        # The scheduler orders what cannot be ordered here: a part that is required by one that comes before it, and
        # templates whose instances come before and after each other.
        waits[name] = tuple(
            sorted(
                other
                for other in first
                if not (other in before[name] and name in before[other])
                and not (name in down and name in required[other])
            )
        )
    return waits


def stopped_by_hand(new: Contents, seen: Mapping[str, Seen]) -> tuple[str, ...]:
    """Return the units that a person has stopped, except for those without which a running service cannot restart."""
    parts = new.parts
    running = [name for name in parts if not parts[name].is_job and any(map(seen[name].is_up, parts[name].units))]
    needed = {other for name in running for other in reachable(name, lambda other_part: parts[other_part].requires)}
    runs = (pair for name in parts if name not in needed for pair in seen[name].runs.items())
    return tuple(unit for unit, run in runs if not run.is_launched)


def outdated_for(
    new: Contents, changed: Mapping[str, Change], waits: Mapping[str, Collection[str]]
) -> dict[str, list[str]]:
    """Return, for each job, the services that it needs but that are updated only after it has run.

    The job therefore runs against their old version. ``waits`` is the result of :func:`order`.
    """
    parts = new.parts
    updated = [name for name in waits if changed[name] is Change.UPDATE]
    outdated = {}
    for job in (name for name in waits if parts[name].is_job):
        needs = reachable(job, lambda name: parts[name].after + parts[name].requires)
        outdated[job] = [name for name in updated if name in needs and job in waits[name] and not parts[name].is_job]
    return {job: services for job, services in outdated.items() if services}
