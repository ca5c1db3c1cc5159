"""A machine's resolver for the simulator: it keeps the table, and answers no packets."""

from __future__ import annotations

from collections.abc import Callable, Collection

from argosy_core.rules.network.lookup import Meaning, Unknown, look_up
from argosy_core.rules.network.names_port import Demand, Flows, Names
from argosy_core.rules.network.names_table import Change, Client, Table
from argosy_core.rules.network.port import Done
from argosy_core.rules.network.resolv_conf import ResolvConf


class SimNames(Names):
    """Records what it is asked to do."""

    def __init__(self) -> None:
        self.table = Table()
        self.queries: dict[str, int] = {}
        self.demand: Demand | None = None
        self.changes: list[Change] = []
        self.disconnected: list[Flows] = []

    def look_up(self, name: str, source: str = "") -> Meaning:
        """What the table says now; like the resolver, this asks for a service that it lacks."""
        meaning = look_up(self.table, self.table.scope.clients.get(source, Client()), name)
        if isinstance(meaning, Unknown) and meaning.service and self.demand is not None:
            self.demand.on_name(meaning.service)
        return meaning

    def serve(self, demand: Demand) -> None:
        self.demand = demand

    def update(self, change: Change) -> None:
        self.changes.append(change)
        self.table.apply(change)

    def disconnect(self, flows: Collection[Flows], done: Callable[[int | None, BaseException | None], None]) -> None:
        self.disconnected += sorted(flows)
        done(0, None)

    def resolv_conf(self) -> ResolvConf | None:
        return None

    def resolv_conf_file(self) -> str:
        return ""

    def check(self, done: Done) -> None:
        done("the resolver is simulated", None)
