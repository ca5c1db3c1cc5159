"""Decides which containers get the store on their own loopback (docs/decisions/security.md#containers-and-the-store).

The host listens inside the container's network namespace. So it knows the caller without a token, and nobody outside
that namespace can connect.
"""

from __future__ import annotations

from ...store_endpoint import ENDPOINT
from ..spec import UnitSpec

VARIABLE = "ARGOSY_ENDPOINT"
#: The runtimes whose containers use the kernel's network stack, in which the host listens.
KERNEL_RUNTIMES = ("", "runc", "crun")


def wants_listener(spec: UnitSpec) -> bool:
    """Return whether a unit names keys, and has a container whose network namespace is its own and is not sealed."""
    container = spec.container
    if container is None or not spec.keys or container.is_sealed or container.runtime not in KERNEL_RUNTIMES:
        return False
    is_shared = container.pod or container.is_pod or any(name == "host" or ":" in name for name in container.networks)
    return not is_shared and (container.environment.get(VARIABLE) or ENDPOINT) == ENDPOINT


def reaches_machine(spec: UnitSpec) -> bool:
    """Return whether a unit's container has a route to a listener of its machine."""
    container = spec.container
    if container is None or container.networks:
        return container is None or "none" not in container.networks
    return not container.private_networks or not all(network.is_internal for network in container.private_networks)
