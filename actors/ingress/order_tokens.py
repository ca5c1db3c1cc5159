"""Follows the tokens of the cluster's ACME orders, for the host names whose other challenges go to a service."""

from __future__ import annotations

from collections.abc import Callable, Collection

from argosy_core.rules.ingress.certificates.records import ORDERS, OrderRecord
from argosy_core.rules.records import key_of, name_in

from ..store_client import Mirror, StoreClient


class OrderTokens:
    """A part of an actor.  It watches the orders only while there are such host names."""

    def __init__(self, owner: StoreClient, on_change: Callable[[], None]) -> None:
        self._owner = owner
        self._on_change = on_change
        self._hosts: Collection[str] = ()
        self._orders: Mirror | None = None

    @property
    def ready(self) -> bool:
        """Whether the orders have been read, if any are needed."""
        return self._orders is None or self._orders.ready

    def follow(self, hosts: Collection[str]) -> None:
        """Keep the tokens of exactly these host names."""
        self._hosts = hosts
        if hosts and self._orders is None:
            self._orders = self._owner.mirror(ORDERS, lambda _: self._on_change(), self._on_order)
        elif not hosts and self._orders is not None:
            self._owner.drop_mirror(self._orders)
            self._orders = None

    def by_host(self) -> dict[str, str]:
        """Return the token of each host name.  It is empty while the cluster has none."""
        stored = self._orders.items if self._orders is not None else {}
        items = {host: stored.get(key_of(ORDERS, host)) for host in self._hosts}
        return {host: OrderRecord.load(item.value).token if item else "" for host, item in items.items()}

    def _on_order(self, key: bytes, *_: object) -> None:
        if name_in(ORDERS, key) in self._hosts:
            self._on_change()
