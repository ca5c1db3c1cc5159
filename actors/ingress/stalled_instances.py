"""Takes the instances that answer nothing out of the traffic while their machine is stalled."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.ingress.outages.silence import SilentInstances, Target
from argosy_core.rules.ingress.proxy import Proxy, ProxyError, Server, Traffic
from argosy_core.rules.ingress.table import RouteTable, instance_id
from argosy_core.rules.records import name_in, names_in_endpoint_key

from ..store_client import StoreClient

#: Seconds between two readings of the proxy's counters while a machine is stalled.
_READ_S = 0.5


class StalledInstances:
    """Each ingress judges by its own traffic.  It reads nothing while no machine is stalled."""

    def __init__(self, owner: StoreClient, table: RouteTable, proxy: Proxy, on_change: Callable[[], None]) -> None:
        self._owner = owner
        self._table = table
        self._proxy = proxy
        self._on_change = on_change
        self._silent = SilentInstances()
        self._is_watching = self._is_stopped = False
        self._stalls = owner.mirror(STALLS, self._on_stalls, self._on_stalls)

    def stop(self) -> None:
        """Stop following."""
        self._is_stopped = True
        self._owner.drop_mirror(self._stalls)

    def remaining(self, servers: Mapping[str, frozenset[Server]]) -> dict[str, frozenset[Server]]:
        """The servers of the routes that must do without some."""
        return self._silent.remaining(servers)

    def _on_stalls(self, *_: object) -> None:
        if not self._is_watching:
            self._is_watching = True
            self._owner.after(0.0, self._watch)

    async def _watch(self) -> None:
        while self._stalls.items and not self._is_stopped:
            await self._judge()
            await self._owner.sleep(_READ_S)
        self._is_watching = False
        self._note(set(), {})

    async def _judge(self) -> None:
        machines = {name_in(STALLS, key) for key in self._stalls.items}
        keys = [key for key in self._table.endpoint_keys() if names_in_endpoint_key(key).machine in machines]
        routes = {route for key in keys if (endpoint := self._table.endpoint(key)) for route in endpoint.routes}
        try:
            traffic = await self._owner.outcome(partial(self._proxy.traffic, tuple(sorted(routes)))) if routes else {}
        except ProxyError:  # it is being reloaded
            return
        self._note(set(map(instance_id, keys)), traffic)

    def _note(self, suspects: set[str], traffic: Mapping[Target, Traffic]) -> None:
        if self._silent.note(self._owner.now(), suspects, traffic):
            self._on_change()
