"""Networks of the engine: those that containers name, and those that stand in for the private network.

The machines of ``argosy up`` share one engine, so there a network of the engine does what a ``.network`` file asks for.
Everything here blocks.
"""

from __future__ import annotations

import hashlib
import time
from contextlib import closing, suppress
from pathlib import Path

from argosy_core.rules.container.arguments import EngineNetwork

from .engine.client import CHANGE_S_MAX, QUERY_S_MAX, Engine, EngineUnavailable, Refused

_LABEL = "argosy.stand-in"
_NOTE = "engine-networks"
#: Seconds for the engine to notice that the containers of a stopped cluster have ended, and between two attempts.
REMOVE_S_MAX = 5.0
PAUSE_S = 0.2


class StandIns:
    """The networks that a cluster has created in an engine."""

    def __init__(self, engine: Engine, cluster: str) -> None:
        self._engine = engine
        self._cluster = cluster
        #: those that had no container at the last sweep
        self.unused: set[str] = set()

    def provide(self, network: EngineNetwork) -> str:
        """The engine's name of a network; a stand-in is created if it does not exist."""
        if not network.stands_in:
            return network.name
        name = f"argosy-{self._cluster[:8]}-{network.name}"
        if exists(self._engine, name):
            return name
        # of two machines that create it at once, one fails, because the engine allows no two networks the same bridge
        options = {"com.docker.network.bridge.name": f"br-{hashlib.sha256(name.encode()).hexdigest()[:12]}"}
        wanted = {"options": options, "internal": network.is_internal, "labels": {_LABEL: self._cluster}}
        try:
            self._engine.call(CHANGE_S_MAX, lambda client: client.create_network(name, check_duplicate=True, **wanted))
        except Refused as error:
            if not exists(self._engine, name):
                raise NotCreated(str(error), error.status) from None
        return name

    def note_use(self, base: Path) -> None:
        """Leave a note for :func:`remove_all` in a machine's directory."""
        (base / _NOTE).write_text(f"{self._cluster} {self._engine.base_url}")

    def existing(self) -> list[str]:
        """Their names in the engine."""
        wanted = {"label": f"{_LABEL}={self._cluster}"}
        return [one["Name"] for one in self._engine.call(QUERY_S_MAX, lambda client: client.networks(filters=wanted))]

    def sweep(self) -> None:
        """Remove the networks that no container has used at two sweeps in a row."""
        unused = {name for name in self.existing() if not self._is_used(name)}
        due = unused & self.unused
        self.unused = unused - self.unused
        for name in due:
            self.remove(name)

    def _is_used(self, name: str) -> bool:
        return bool(self._engine.call(QUERY_S_MAX, lambda c: c.containers(all=True, filters={"network": name})))

    def remove(self, name: str) -> None:
        """Remove a network, unless a container runs in it."""
        with suppress(Refused):  # another machine has removed it, or uses it again
            self._engine.call(CHANGE_S_MAX, lambda client: client.remove_network(name))


class NotCreated(Refused):
    """A stand-in was not created, perhaps because another machine is just creating it."""


def remove_all(base: Path) -> None:
    """Remove the stand-ins of a cluster that was stopped, if the machine with this directory has used one."""
    with suppress(OSError, EngineUnavailable, Refused):
        cluster, _, url = (base / _NOTE).read_text().partition(" ")
        with closing(Engine(url)) as engine:
            stand_ins = StandIns(engine, cluster)
            deadline = time.monotonic() + REMOVE_S_MAX
            while (names := stand_ins.existing()) and time.monotonic() < deadline:
                for name in names:
                    stand_ins.remove(name)
                time.sleep(PAUSE_S)
        (base / _NOTE).unlink()


def exists(engine: Engine, name: str) -> bool:
    """Return whether the engine has a network. Unlike an inspection, a listing does not describe all its containers."""
    similar = engine.call(QUERY_S_MAX, lambda client: client.networks(names=[name]))
    return any(network["Name"] == name for network in similar)


def connect(engine: Engine, container: str, network: str, aliases: tuple[str, ...]) -> None:
    """Add a network to a container that has not started; doing so again changes nothing."""
    engine.call(
        CHANGE_S_MAX, lambda client: client.connect_container_to_network(container, network, aliases=[*aliases])
    )
