"""Reads and changes the stored units, for operators, timers and the scheduler alike."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import islice
from typing import NamedTuple

from msgspec.structs import replace

from argosy_core.rules.records import DONE, UNITS, Desired, JobEnd, PlaceRecord, UnitRecord, key_of, name_in
from argosy_core.rules.scheduling.edges import Edges
from argosy_core.rules.scheduling.members import Members, keep
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.directives.keys import OLD_RELATIONS
from argosy_core.rules.unitfile.spec import RELATIONS, SERVICE_RELATIONS, UnitSpec
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.keyspace import SHARED_MAX
from argosy_core.store.store import Item

from .replica.window import Window, scan, scan_items

#: Keys that relate a unit to others; the files of most units have none.
_RELATED = re.compile("|".join((*RELATIONS, *SERVICE_RELATIONS, *OLD_RELATIONS, "Pod")).encode())
#: The key ``Alias=``, but not ``NetworkAlias=``, which every Compose service has.
_ALIAS = re.compile(rb"Alias=(?<!NetworkAlias=)")
#: The number of specs that are kept of instances that do not exist yet: those of two of the largest commands.
UNSTORED_SPECS_MAX = 20_000
#: The number of records whose stored form is kept.
DUMPED_MAX = 16


@lru_cache(SHARED_MAX)
def unit_record(value: bytes) -> UnitRecord:
    """A decoded record, which the instances of a template share."""
    return UnitRecord.load(value)


@lru_cache(SHARED_MAX)
def _may_relate(value: bytes) -> bool:
    """Whether the file in a record may name other units."""
    return _RELATED.search(value) is not None


@lru_cache(SHARED_MAX)
def _has_alias(value: bytes) -> bool:
    """Whether the file in a record may have an alias."""
    return _ALIAS.search(value) is not None


def _names_in(spec: UnitSpec | None) -> list[str]:
    """Return the names of other units in a spec's dependencies."""
    return [name for others in spec.related.values() for name in others] if spec is not None else []


def _is_template(unit: str) -> bool:
    return "@." in unit and names.parse(unit).is_template


def template_of(unit: str) -> str:
    """The template of a stored instance, whose name is valid: parsing it takes five times as long."""
    prefix, at, rest = unit.partition("@")
    dot = rest.rfind(".")
    return f"{prefix}@{rest[dot:]}" if at and dot else ""


def new_record(content: str, template: UnitRecord | None = None) -> UnitRecord:
    """The record of a new unit, or of a new instance of ``template``.

    New units run on during a partition unless their files say otherwise; records of version 0.1.0 mean ``stop``.
    """
    default = "keep" if template is None else template.on_partition
    return UnitRecord(content, parser.content_hash(content), Desired.INACTIVE, on_partition=default)


@lru_cache(DUMPED_MAX)
def _of_instance(template: UnitRecord, desired: Desired, again: bool) -> bytes:
    """The stored form of a new instance's record; the instances of one command share it."""
    return replace(new_record(template.content, template), desired=desired, run=int(again)).dump()


@lru_cache(DUMPED_MAX)
def dumped(record: UnitRecord | PlaceRecord) -> bytes:
    """The stored form of a record, which instances that change alike share."""
    return record.dump()


def skip(unit: str, record: UnitRecord, now: float) -> Operation:
    """The step by which the wanted run of a job counts as completed, so that no machine starts it."""
    return commands.put(key_of(DONE, unit), JobEnd(record.run_id, round(now, 3), "").dump())


class StoredUnit(NamedTuple):
    """A unit's record, and the revision at which it was written."""

    record: UnitRecord
    revision: int


class StoredUnits(Mapping[str, StoredUnit]):
    """The stored units, decoded on demand.  Whoever changes ``items`` calls :meth:`update`."""

    def __init__(self, items: Mapping[bytes, Item]) -> None:
        self._items = items
        self._unread: Iterator[tuple[bytes, Item]] | None = scan_items(items)  # not yet in the next three sets
        self._timers: set[str] = set()
        self._aliased: set[str] = set()  # units whose files may have aliases
        self._related: set[str] = set()  # units whose files may name others
        self._aliases: dict[str, str] | None = None
        self._declared: dict[str, tuple[str, ...]] = {}  # the aliases of those units whose files have been parsed
        self._specs: dict[str, tuple[str, UnitSpec | None]] = {}  # of those, each with the text that it came from
        self._named = Edges()  # from each service to the names in its file
        self._unnamed: set[str] = set()  # services that may name others, and whose edges are missing
        self._instances: Members | None = None  # by template

    def read_more(self, keys: int | None = None) -> bool:
        """Index so many more units, by default all; returns whether all are.  Otherwise the first use reads them."""
        if self._unread is not None:
            some = list(islice(self._unread, keys))
            for key, item in some:
                if key.endswith(b".timer") or _may_relate(item.value) or _has_alias(item.value):
                    self._index(name_in(UNITS, key), self._items.get(key))  # it may have changed since
            if keys is None or len(some) < keys:
                self._unread = None
        return self._unread is None

    def _index(self, unit: str, item: Item | None) -> None:
        is_timer = unit.endswith(".timer")
        (self._timers.add if item is not None and is_timer else self._timers.discard)(unit)
        if item is not None and _may_relate(item.value):
            self._related.add(unit)
            self._forget_edges(unit)
        elif unit in self._related:
            self._related.remove(unit)
            self._unnamed.discard(unit)
            self._named.replace(unit)
        is_aliased = item is not None and not is_timer and _has_alias(item.value)
        (self._aliased.add if is_aliased else self._aliased.discard)(unit)

    def _forget_edges(self, unit: str) -> None:
        if unit.endswith(".service") and not _is_template(unit):
            self._unnamed.add(unit)

    def update(self, unit: str, item: Item | None) -> bool:
        """Note a unit's new record, or its removal (None); False if names in other files may mean other units now."""
        self._index(unit, item)
        declared_before = self._declared.pop(unit, ())
        if item is None:
            self._specs.pop(unit, None)
        if self._instances is not None and "@" in unit:
            keep(self._instances, names.parse(unit).template, unit, item is not None)
        known = self._aliases
        if known is None:
            return True  # nothing has been derived from them
        if self._aliases_of(unit) != declared_before:
            self._aliases = None
        is_same = self._aliases is known or self.aliases == known
        if is_same and (not known or (unit not in known and names.parse(unit).template not in known)):
            return True  # no alias has changed, and the unit hides none
        self._specs = {}
        for other in self._related:
            self._forget_edges(other)
        return False

    def _item(self, unit: str) -> Item | None:
        return self._items.get(UNITS + unit.encode())

    def __getitem__(self, unit: str) -> StoredUnit:
        item = self._items[UNITS + unit.encode()]
        return StoredUnit(unit_record(item.value), item.mod)

    def __contains__(self, unit: object) -> bool:
        return isinstance(unit, str) and UNITS + unit.encode() in self._items

    def __iter__(self) -> Iterator[str]:
        return (name_in(UNITS, key) for key in self._items)

    def __len__(self) -> int:
        return len(self._items)

    @property
    def timers(self) -> set[str]:
        """The names of the timers; callers must not change the result."""
        self.read_more()
        return self._timers

    @property
    def aliases(self) -> dict[str, str]:
        """The units that have aliases ([Install] Alias=), by alias."""
        if self._aliases is None:
            self.read_more()
            self._aliases = {alias: unit for unit in sorted(self._aliased) for alias in self._aliases_of(unit)}
        return self._aliases

    def _aliases_of(self, unit: str) -> tuple[str, ...]:
        """Return the aliases in a unit's file, which is parsed once for each write."""
        if unit not in self._aliased:
            return ()
        if unit not in self._declared:
            try:
                self._declared[unit] = tuple(parser.load_shared(unit, self[unit].record.content).aliases)
            except ValueError:
                self._declared[unit] = ()
        return self._declared[unit]

    def canonical(self, unit: str) -> str:
        """The name of the unit with this alias; also of an instance whose template has one."""
        if not self.aliases or unit in self:
            return unit
        parsed = names.parse(unit)
        own = self.aliases.get(unit, "")
        if not own and parsed.template in self.aliases and parsed.template not in self:
            template = names.parse(self.aliases[parsed.template])
            own = f"{template.prefix}@{parsed.instance}{template.suffix}"
        return own or unit

    def by_own_names(self, spec: UnitSpec) -> UnitSpec:
        """A spec with other units' aliases replaced by their names."""
        if not spec.related or not self.aliases:
            return spec
        related = {key: [self.canonical(other) for other in others] for key, others in spec.related.items()}
        return replace(spec, related=related)

    def source(self, unit: str) -> str:
        """The unit itself, or the template of an instance; empty if neither is stored."""
        if unit in self:
            return unit
        template = names.parse(unit).template
        return template if template and template in self else ""

    def spec(self, unit: str) -> UnitSpec | None:
        """The parsed file of a service, or of an instance that its template could make; None if it cannot be read."""
        source = self.source(unit)
        if not source or not unit.endswith(".service"):
            return None
        value = self._items[key_of(UNITS, source)].value
        content = unit_record(value).content
        if self._is_parsed(unit, content):
            return self._specs[unit][1]
        try:
            spec: UnitSpec | None = self.by_own_names(parser.load_shared(unit, content))
        except ValueError:
            spec = None
        if _may_relate(value):
            if len(self._specs) > len(self._items) + UNSTORED_SPECS_MAX:
                self._specs = {name: known for name, known in self._specs.items() if name in self}
            self._specs[unit] = content, spec
        return spec

    def _is_parsed(self, unit: str, content: str) -> bool:
        return unit in self._specs and self._specs[unit][0] == content

    def size(self, unit: str) -> int:
        """The bytes of a unit's record, or of its template's; 0 if neither is stored."""
        source = self.source(unit)
        return len(self._items[key_of(UNITS, source)].value) if source else 0

    def unparsed(self, units: list[str]) -> list[str]:
        """The units whose files must still be parsed to tell what a command about these units does to others."""
        maybe = self._maybe_related()
        named = [unit for unit in units if unit not in maybe and self.source(unit) in maybe]
        services = [unit for unit in named if unit.endswith(".service")]
        missing = [unit for unit in services if not self._is_parsed(unit, self[self.source(unit)].record.content)]
        return [*sorted(self._unnamed), *missing]

    def parse(self, unit: str) -> None:
        """Parse a unit that :meth:`unparsed` has returned."""
        spec = self.spec(unit)
        if unit in self._unnamed:
            self._unnamed.remove(unit)
            self._named.replace(unit, _names_in(spec))

    def _edges(self) -> Edges:
        self.read_more()
        for unit in list(self._unnamed):
            self.parse(unit)
        return self._named

    def _maybe_related(self) -> set[str]:
        self.read_more()
        return self._related

    def may_relate(self, unit: str) -> bool:
        """Whether the file of a unit, or of its template, may name other units; it is not parsed."""
        maybe = self._maybe_related()
        return bool(maybe) and self.source(unit) in maybe

    def are_related(self, units: list[str]) -> bool:
        """Whether the file of any of these units names another unit, or another unit's names one of them."""
        named = self._edges().sources
        maybe = self._maybe_related()
        return bool(maybe) and any(
            named(unit) or named(template_of(unit)) or self.source(unit) in maybe for unit in units
        )

    @property
    def dependency_count(self) -> int:
        """The number of names of other units in the files of all services."""
        return self._edges().count

    def related(self) -> dict[str, UnitSpec]:
        """All units whose files name other units.  Commands use :meth:`related_to`, which does not read them all."""
        return self._with_specs(self._maybe_related())

    def related_to(self, units: Iterable[str], new: Mapping[str, UnitSpec] | None = None) -> dict[str, UnitSpec]:
        """Return the part of :meth:`related` that is connected to these units, in either direction and through others.

        ``new`` has the specs that some of the units are about to get.  Their old and new dependencies both count.
        """
        edges = self._edges()
        found = set(units)
        queue = list(found)
        templates: set[str] = set()  # those whose clients were found
        while queue:
            unit = queue.pop()
            named = list(edges.targets(unit))
            if unit not in self and self.may_relate(unit):
                named += _names_in(self.spec(unit))
            if new is not None:
                named += _names_in(new.get(unit))
            others = [name for name in named if name not in found and (self.source(name) or _is_template(name))]
            others += edges.sources(unit)
            if _is_template(unit):
                others += self.all_instances(unit)
            elif (template := template_of(unit)) and template not in templates:
                templates.add(template)
                others += edges.sources(template)
            fresh = set(others) - found
            found |= fresh
            queue += fresh
        return self._with_specs(found & self._related)

    def _with_specs(self, units: set[str]) -> dict[str, UnitSpec]:
        found = {unit: self.spec(unit) for unit in sorted(units)}
        return {unit: spec for unit, spec in found.items() if spec is not None and not spec.name.is_template}

    def instances(self, template: str) -> list[str]:
        """The instances of a template, without those that a rollout runs beside them."""
        return [unit for unit in self.all_instances(template) if "@surge-" not in unit]

    def all_instances(self, template: str) -> list[str]:
        """The stored instances of a template."""
        if isinstance(self._items, Window):
            return list(self.scan_instances(template))
        if self._instances is None:
            self._instances = {}
            for unit in self:
                if of := template_of(unit):
                    keep(self._instances, of, unit, True)
        return sorted(self._instances.get(template, ()))

    def scan_instances(self, template: str) -> Iterator[str]:
        """The same for a caller that reads them over several turns."""
        for key in scan(self._items, key_of(UNITS, template.partition("@")[0] + "@")):
            if template_of(unit := name_in(UNITS, key)) == template:
                yield unit

    def first_instances(self, template: str, count: int) -> list[str]:
        """Return the first of a template's instances, without reading a whole page of them."""
        if not isinstance(self._items, Window):
            return list(islice(self.scan_instances(template), count))
        keys = self._items.keys_in_pages(key_of(UNITS, template.partition("@")[0] + "@"), count + 1)
        units = (name_in(UNITS, key) for key in keys)
        return list(islice((unit for unit in units if template_of(unit) == template), count))

    def created(self, unit: str) -> int:
        """The revision that created a unit."""
        return self._items[key_of(UNITS, unit)].create

    def guard(self, unit: str) -> Compare:
        """The condition that a unit has not changed since it was read."""
        item = self._item(unit)
        return commands.modified_at(key_of(UNITS, unit), item.mod if item is not None else 0)

    def change(self, unit: str, desired: str, again: bool) -> Operation | None:
        """The step that sets a unit's desired state, or None if it is set.  ``again``: as another run.

        Raises ``KeyError`` if neither the unit nor its template is stored.
        """
        stored = self[unit].record if unit in self else None
        if stored is None:
            source = self.source(unit)
            template = self[source].record
            if unit.endswith(".timer"):
                parser.load_timer(unit, template.content)
            elif parser.of_instances(source, template.content) is None and self.spec(unit) is None:
                parser.load(unit, template.content)  # raises the problems
            return commands.put(key_of(UNITS, unit), _of_instance(template, Desired(desired), again))
        changed = replace(stored, desired=Desired(desired), run=stored.run + again)
        return commands.put(key_of(UNITS, unit), dumped(changed)) if changed != stored else None

    def launched(self, units: Iterable[str]) -> list[str]:
        """Those of these units whose desired state is launched."""
        return [unit for unit in units if unit in self and self[unit].record.desired is Desired.LAUNCHED]


def start(known: StoredUnits, unit: str, is_over: Callable[[str], bool]) -> tuple[list[Compare], list[Operation]]:
    """Conditions and steps that start a unit as ``unit start`` would, with what it requires and excludes.

    ``is_over``: whether a unit ran and has ended, so that its start is another run.  Both lists are
    empty if there is no such unit.
    """
    if known.spec(unit) is None:
        return [], []
    plan = dependencies.plan("start", [unit], known.related_to([unit]), known.spec, known.instances)
    steps = {name: known.change(name, "launched", is_over(name)) for name in [unit, *plan.launch]}
    steps |= {name: known.change(name, "loaded", False) for name in known.launched(plan.stop)}
    changed = {name: step for name, step in steps.items() if step is not None}
    return [known.guard(name) for name in changed], list(changed.values())
