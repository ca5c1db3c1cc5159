"""Tells the scheduler which units a change can affect, so that a pass need not examine all that have dependencies.

Units that name each other in [Unit] or in ``MachineOf=`` form a *group*, which is always examined as a whole.
``StartAfter=`` and ``StartRequires=`` name services, which may have thousands of instances.  They do not join groups:
a unit that waits for a service, or for the clients of its own service, registers that instead.  Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from collections.abc import Set as AbstractSet

from ...unitfile import names
from ...unitfile.spec import RESTART_WITH, SERVICE_RELATIONS, UnitSpec
from ..edges import Edges
from ..specs import Specs
from .dependencies import Graph, started_after


class DependencyIndex:
    """The dependencies of all units.  Whoever changes the spec of a unit calls :meth:`update`."""

    def __init__(self, specs: Specs, instances: Callable[[str], Iterable[str]]) -> None:
        """``instances`` returns the stored instances of a template, in order."""
        self._specs = specs
        self._instances = instances
        self._relations = Edges()  # the keys of [Unit]
        self._peers = Edges()  # MachineOf=
        self._clients = Edges()  # StartAfter= and StartRequires=
        self._restarts = Edges()  # RestartWith=
        self._awaiting = Edges()  # from a unit that may not start yet, to the services that it names
        self._lingering = Edges()  # from a unit that may not stop yet, to the services that it belongs to
        self._graphs: dict[str, Graph] = {}  # by each unit of the groups that were asked for

    def update(self, unit: str) -> set[str]:
        """Note that a unit has another spec, or none.  Return the other units that must be examined again."""
        spec = self._specs.shared.get(unit)
        if spec is not None and (spec.name.is_template or not (spec.related or spec.machine_of)):
            spec = None
        if spec is None and not self._has_edges(unit):
            return set()
        neighbours = set(self._neighbours(unit))
        former_services = set(self._clients.targets(unit))
        self._replace_edges(unit, spec)
        neighbours.update(self._neighbours(unit))
        for member in (unit, *neighbours):
            self._drop_graph(member)
        affected = {other for other in neighbours if other in self._specs}
        for service in former_services.symmetric_difference(self._clients.targets(unit)):
            affected |= self._lingering.sources(service)
            others = len(self.clients(service)) - (service not in former_services)
            if not others:  # a job runs only once if it has clients
                affected.update(self.members(service))
        return affected

    def _has_edges(self, unit: str) -> bool:
        if self._clients.targets(unit) or self._restarts.targets(unit):
            return True
        return self._has_group(unit)

    def _has_group(self, unit: str) -> bool:
        relations = self._relations
        peers = self._peers
        return bool(relations.targets(unit) or relations.sources(unit) or peers.targets(unit) or peers.sources(unit))

    def _replace_edges(self, unit: str, spec: UnitSpec | None) -> None:
        related = spec.related if spec is not None else {}
        named = [other for key, others in related.items() if key not in SERVICE_RELATIONS for other in others]
        self._relations.replace(unit, named)
        self._restarts.replace(unit, related.get(RESTART_WITH, ()))
        self._peers.replace(unit, spec.machine_of if spec is not None else ())
        self._clients.replace(unit, started_after(spec) if spec is not None else ())

    def _neighbours(self, unit: str) -> Iterator[str]:
        for edges in (self._relations, self._peers):
            yield from edges.targets(unit)
            yield from edges.sources(unit)

    def _drop_graph(self, unit: str) -> None:
        if (graph := self._graphs.get(unit)) is not None:
            for member in graph.specs:
                del self._graphs[member]

    # -- questions about one unit --------------------------------------------------------------------

    def is_involved(self, unit: str) -> bool:
        """Return whether a unit depends on others, or others depend on it."""
        spec = self._specs.shared.get(unit)
        if spec is None:
            return False
        if spec.related or self._relations.sources(unit) or self._restarts.sources(unit):
            return True
        return bool(self._clients.count and self.services_of(unit))

    def graph_of(self, unit: str) -> Graph:
        """Return the order within the group of a unit that has a spec.  It knows nothing of services."""
        graph = self._graphs.get(unit)
        if graph is None:
            graph = Graph({member: self._specs[member] for member in sorted(self._group(unit))})
            if len(graph.specs) > 1:
                self._graphs.update(dict.fromkeys(graph.specs, graph))
        return graph

    def _group(self, unit: str) -> set[str]:
        found = {unit}
        queue = [unit]
        while queue:
            for other in self._neighbours(queue.pop()):
                if other not in found and other in self._specs:
                    found.add(other)
                    queue.append(other)
        return found

    def services_of(self, unit: str) -> list[str]:
        """Return the names by which others start after a unit: its own, and that of its template."""
        spec = self._specs.shared.get(unit)
        if spec is None or spec.name.is_template:
            return []
        return [service for service in (unit, spec.name.template) if self._clients.sources(service)]

    def clients(self, service: str) -> AbstractSet[str]:
        """Return the units that start after a service."""
        return self._clients.sources(service)

    def members(self, service: str) -> list[str]:
        """Return the units of a service, in order."""
        units = self._instances(service) if names.parse(service).is_template else [service]
        return [unit for unit in units if unit in self._specs]

    def followers(self, units: Iterable[str]) -> set[str]:
        """Return the units whose ``MachineOf=`` leads to one of these, directly or through others."""
        found: set[str] = set()
        queue = list(units) if self._peers.count else []
        while queue:
            fresh = self._peers.sources(queue.pop()) - found
            found |= fresh
            queue += fresh
        return found

    # -- the units of a pass -------------------------------------------------------------------------

    def note_awaiting(self, unit: str) -> None:
        """Examine a unit again as soon as a unit changes that it starts after."""
        self._awaiting.replace(unit, self._clients.targets(unit))

    def note_lingering(self, unit: str) -> None:
        """Examine a unit again as soon as a unit changes that starts after it."""
        self._lingering.replace(unit, self.services_of(unit))

    def forget_waits(self, units: Iterable[str]) -> None:
        """Drop what these units wait for, because they are about to be examined."""
        if self._awaiting.count or self._lingering.count:
            for unit in units:
                self._awaiting.replace(unit)
                self._lingering.replace(unit)

    def affected(self, changed: Collection[str], knows_waits: bool) -> set[str]:
        """Return the units whose decisions may depend on the changed ones.

        Without ``knows_waits``, some units have not been examined yet, so any of them may be waiting.
        """
        found = self._waiting_for(changed, knows_waits) if self._clients.count else set()
        if not self._relations.count and not self._peers.count:
            return found
        grouped: set[str] = set()
        for unit in found.union(changed):
            if unit not in grouped and self._has_group(unit) and unit in self._specs:
                grouped.update(self.graph_of(unit).specs)
        return found | grouped

    def _waiting_for(self, changed: Collection[str], knows_waits: bool) -> set[str]:
        found: set[str] = set()
        templates = {unit.partition("@")[0] + "@.service" for unit in changed if "@" in unit}
        for service in templates.union(changed):
            found |= self._awaiting.sources(service) if knows_waits else self.clients(service)
        for service in {service for unit in changed for service in self._clients.targets(unit)}:
            found.update(self._lingering.sources(service) if knows_waits else self.members(service))
        return found
