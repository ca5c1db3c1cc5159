"""Makes the parts of a release from checked unit files, and finds what a release changes and in which order.  Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cache

from msgspec.structs import replace

from ..deploy.health import Run
from ..files.layout import synced_versions
from ..records import RolloutRecord
from ..scheduling.dependencies import START_ORDER, START_REQUIRES, Graph, started_after
from ..unitfile import names, parser, syntax
from ..unitfile.spec import UnitSpec
from ..unitfile.timer import TimerSpec
from .project import ProjectError
from .records import UNITS_MAX, Change, Contents, Part

_REQUIRES = ("Requires", "Requisite", "BindsTo", START_REQUIRES)
_STARTS = ("Wants", "Requires", "BindsTo", "Upholds", *START_ORDER)


@dataclass(frozen=True, slots=True)
class Seen:
    """What is stored under the name of a part."""

    hash: str = ""  # of the unit or template; empty if there is none
    replicas: int | None = None
    runs: Mapping[str, Run] = field(default_factory=dict)  # the unit itself, or the instances
    rollout: RolloutRecord | None = None  # the last one
    is_foreign: bool = False  # it does not belong to the application
    beside: Mapping[str, Run] = field(default_factory=dict)  # the extra instances of a rollout (start-first)
    #: the storage of each unit that has some; under the empty name, what the template or a rollout may give them
    writes: Mapping[str, Collection[str]] = field(default_factory=dict)

    @property
    def active(self) -> RolloutRecord | None:
        """The rollout that is under way."""
        return self.rollout if self.rollout is not None and not self.rollout.phase.is_over else None

    def differs(self, part: Part) -> bool:
        """Whether the unit, the template or an instance has another file."""
        return bool(self.hash) and any(
            h != part.hash for h in (self.hash, *(r.state.version for r in self.runs.values()))
        )

    def surplus(self, part: Part) -> list[str]:
        """The numbered instances that a part does not have."""
        wanted = set(part.units)
        numbered = (unit for unit in self.runs if names.parse(unit).instance.isdigit())
        return [unit for unit in numbered if unit not in wanted] if part.replicas is not None else []

    def is_up(self, unit: str) -> bool:
        """Whether a unit is started, and is healthy or has completed."""
        return unit in self.runs and self.runs[unit].is_launched and self.runs[unit].state.well


def contents_of(
    texts: Mapping[str, str],
    services: Mapping[str, UnitSpec],
    timers: Mapping[str, TimerSpec],
    replicas: Mapping[str, int],
) -> Contents:
    """The contents of a release; raises :class:`ProjectError`.  ``replicas``: the instances of templates."""
    aliases = {alias: name for name, spec in services.items() for alias in spec.aliases}

    @cache
    def part_of(unit: str) -> str:
        found = (aliases.get(name, name) for name in (unit, names.parse(unit).template))
        return next((name for name in found if name in texts), "")

    def named(spec: UnitSpec, keys: Iterable[str]) -> list[str]:
        return [unit for key in keys for unit in spec.related.get(key, ())]

    _check(texts, services, replicas)
    specs = _runnable(texts, services, replicas)
    triggered = {timer.unit for timer in timers.values()}
    triggered |= {unit for spec in specs.values() for unit in named(spec, ("OnFailure", "OnSuccess"))}
    triggered = {aliases.get(unit, unit) for unit in triggered}
    always = [spec for unit, spec in specs.items() if unit not in triggered]
    triggered -= {aliases.get(unit, unit) for spec in always for unit in named(spec, _STARTS)}
    graph = Graph({unit: _with_names(spec, aliases) for unit, spec in specs.items()})
    if cycle := graph.cycle(specs):
        raise ProjectError(f"these units would wait for each other for ever: {' after '.join(cycle)}")
    parts, made = {}, dict[str, list[str]]()
    for unit in specs:
        made.setdefault(part_of(unit), []).append(unit)
    for name, text in sorted(texts.items()):
        digest = parser.content_hash(text)
        if name in timers:
            units = () if names.parse(name).is_template else (name,)
            parts[name] = Part(text, digest, units, after=_others(name, [part_of(timers[name].unit)]))
            continue
        spec, own = services[name], made.get(name, [])
        earlier = [other for unit in own for other in (*graph.after.get(unit, ()), *started_after(specs[unit]))]
        parts[name] = Part(
            text,
            digest,
            units=tuple(unit for unit in own if unit not in triggered),
            replicas=replicas.get(name),
            is_job=spec.type == "oneshot" and not spec.is_global,
            has_image=spec.container is not None,
            serves_early=spec.serves_early,
            retries=spec.retries,
            policy=replace(spec.update, on_failure="rollback"),
            after=_others(name, map(part_of, earlier)),
            requires=_others(name, (part_of(other) for unit in own for other in named(specs[unit], _REQUIRES))),
            synced=synced_versions(spec),
        )
    return Contents(parts)


def _check(texts: Mapping[str, str], services: Mapping[str, UnitSpec], replicas: Mapping[str, int]) -> None:
    for name in texts:
        if (template := names.parse(name).template) in texts:
            raise ProjectError(f"{name} is an instance of {template}: give it a drop-in instead of a file of its own")
        if name in services and services[name].remove_after != syntax.INFINITY:
            raise ProjectError(f"{name}: RemoveAfter= is not for applications: every deployment would run it again")
    for name, count in replicas.items():
        if name not in services or not names.parse(name).is_template or count < 0:
            raise ProjectError(f"{name}: Replicas= is for templates (NAME@.service), and must not be negative")
    _refuse_many(len(texts) + sum(replicas.values()))


def _refuse_many(count: int) -> None:
    if count > UNITS_MAX:
        raise ProjectError(f"app_units_max: an application has at most {UNITS_MAX} units, counted with instances")


def _runnable(
    texts: Mapping[str, str], services: Mapping[str, UnitSpec], replicas: Mapping[str, int]
) -> dict[str, UnitSpec]:
    """The services that are no templates, the numbered instances, and the instances that others start."""
    specs = {name: spec for name, spec in services.items() if not spec.name.is_template}
    for name, count in replicas.items():
        for unit in (name.replace("@", f"@{number}") for number in range(1, count + 1)):
            specs[unit] = parser.load_shared(unit, texts[name])
    queue = list(specs.values())
    for spec in queue:  # it grows during the loop
        for unit in (unit for key in _STARTS for unit in spec.related.get(key, ())):
            if unit not in specs and (template := names.parse(unit).template) in services:
                specs[unit] = parser.load_shared(unit, texts[template])
                queue.append(specs[unit])
                _refuse_many(len(specs))
    return specs


def _with_names(spec: UnitSpec, aliases: Mapping[str, str]) -> UnitSpec:
    related = {key: [aliases.get(unit, unit) for unit in units] for key, units in spec.related.items()}
    return replace(spec, related=related) if aliases else spec


def _others(name: str, found: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(found) - {"", name}))


def changes(new: Contents, old: Contents, seen: Mapping[str, Seen]) -> dict[str, Change]:
    """What must be done so that the stored units are those of a release."""
    found = {name: change for name, part in new.parts.items() if (change := _change(part, seen[name]))}
    left = [name for name, one in sorted(seen.items()) if (one.hash or one.runs) and not one.is_foreign]
    return found | {name: Change.DESTROY for name in (*old.parts, *left) if name not in new.parts}


def _change(part: Part, seen: Seen) -> Change | None:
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
) -> dict[str, tuple[str, ...]]:
    """For each part that is created or changed, those that must be up before its turn.

    The jobs that others need come before all services, except for those that they need and that are not up.  The
    first release has no services to protect, so each waits only for its own dependencies.
    ``stopping``: the parts that hand storage over, and may be down before their turn.
    """
    parts = new.parts
    names_ = [name for name in changed if name in parts]
    before = {name: _reachable(name, lambda one: parts[one].after) for name in names_}
    required = {name: _reachable(name, lambda one: parts[one].requires) for name in names_}
    needed = {other for part in parts.values() if part.units for other in (*part.after, *part.requires)}
    gates = {name for name in names_ if parts[name].is_job and parts[name].units and name in needed}
    down = {name for name in names_ if name in stopping or not any(map(seen[name].is_up, parts[name].units))}
    of_gates = {
        other for gate in gates for other in _reachable(gate, lambda one: parts[one].after + parts[one].requires)
    }
    early = gates | (of_gates & down)
    waits = {}
    for name in names_:
        first = before[name] & early if name in early else before[name].intersection(names_)
        first |= set() if name in early or is_first else gates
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


def outdated_for(
    new: Contents, changed: Mapping[str, Change], waits: Mapping[str, Collection[str]]
) -> dict[str, list[str]]:
    """By job, the services that it needs and that are updated only after it has run; ``waits``: from :func:`order`."""
    parts, updated = new.parts, [name for name in waits if changed[name] is Change.UPDATE]
    found = {}
    for job in (name for name in waits if parts[name].is_job):
        needs = _reachable(job, lambda one: parts[one].after + parts[one].requires)
        found[job] = [name for name in updated if name in needs and job in waits[name] and not parts[name].is_job]
    return {job: services for job, services in found.items() if services}


def _reachable(name: str, edges: Callable[[str], Collection[str]]) -> set[str]:
    found: set[str] = set()
    queue = list(edges(name))
    while queue:
        if (other := queue.pop()) not in found:
            found.add(other)
            queue += edges(other)
    return found - {name}
