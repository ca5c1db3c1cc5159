"""The hook that offers the store inside a container with ``Keys=``."""

from __future__ import annotations

from argosy_core.rules.container import connection
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.unitfile.spec import UnitSpec

from ..drivers import ContainerDriver, has_own_listener
from .hook import Hook


class StoreHook(Hook):
    """Asks the runner to listen for the store's clients on the container's own loopback."""

    driver = ContainerDriver

    def complete(self, spec: UnitSpec, run: ContainerRun) -> ContainerRun:
        return connection.with_store(run) if has_own_listener(spec, self.context.here) else run
