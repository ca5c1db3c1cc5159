"""Gives a container its own routes to the private network, which a VPN client's wider routes do not override."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from argosy_core.rules.container.arguments import Networking
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.ranges import bridge_address

from ..network.programs import run_program
from .access.channels import enter_network
from .engine.client import ContainerState


def in_network_of[T](container: ContainerState, work: Callable[[], T]) -> T:
    """Do something in the network namespace of a running container, or raise ``NetworkError``.  It blocks."""

    def inside() -> T:
        if not enter_network(container.pid, container.id):
            raise NetworkError("its network namespace cannot be entered")
        return work()

    with ThreadPoolExecutor(1, "argosy-namespace") as thread:  # the thread stays in the namespace, and so must end
        return thread.submit(inside).result()


def add_routes(container: ContainerState, wanted: Networking) -> str:
    """Add the routes to a running container; returns a warning if that fails.  It blocks."""
    gateway = bridge_address(wanted.address)
    script = "".join(f"route replace {addresses} via {gateway}\n" for addresses in wanted.routes)
    try:
        in_network_of(container, lambda: run_program(("ip", "-batch", "-"), script))
    except FileNotFoundError, ProcessLookupError:
        return ""  # the container has ended already
    except (OSError, NetworkError) as error:
        return f"it has no routes of its own to {' and '.join(wanted.routes)}: {error}"
    return ""
