"""Tells the author of a service that may be a VPN client which addresses its firewall must allow."""

from __future__ import annotations

from collections.abc import Iterable

from argosy_core.rules.container.connection import may_change_routes
from argosy_core.rules.network.records import CONFIG, NetworkConfig
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Store

from ...call import Call

_TUNNEL_DEVICE = "/dev/net/tun"


async def notes(call: Call, specs: Iterable[UnitSpec]) -> list[str]:
    """One line of a plan for all such units; none if the cluster has no private network."""
    units = [spec.name.full for spec in specs if _may_tunnel(spec)]
    config = await call.read(_config, linearizable=False) if units else None
    if config is None:
        return []
    return [
        f"note: {some(units)}: a VPN client's firewall must allow {config.container_range} and {config.service_range}, "
        "where the other services are; Argosy routes these ranges past the tunnel"
    ]


def _may_tunnel(spec: UnitSpec) -> bool:
    """A container that is only privileged seldom is a VPN client, unless it has the device or shares its network."""
    container = spec.container
    if container is None or not (container.pod or container.private_networks) or not may_change_routes(container):
        return False
    has_device = any(source == _TUNNEL_DEVICE for source, _, _ in container.devices)
    return has_device or bool(container.pod) or not container.is_privileged


def _config(store: Store) -> NetworkConfig | None:
    item = store.live.get(CONFIG)
    return NetworkConfig.load(item.value) if item is not None else None
