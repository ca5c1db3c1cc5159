"""The ports of the machine's bridge, each tied to the address of its container; see :class:`Bridge`.

The engine names a port at random, and tells nobody.  So containers are started one at a time, and the port that appears
meanwhile is the new container's; from its first frame on, it can use no other address.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from argosy_core.rules.container.arguments import Networking
from argosy_core.rules.network import isolation
from argosy_core.rules.network.attachments import Bridge, SavedAttachments
from argosy_core.rules.network.isolation import BridgePorts
from argosy_core.rules.network.port import Done, NetworkError
from argosy_core.rules.network.records import BRIDGES
from argosy_core.rules.records import Record
from kernel.util.atomic_file import write_atomically

from ..network.firewall import transactions
from ..network.links import mark_ports, marked_address
from ..network.programs import run_program
from ..network.sealed_namespace import SealedNamespace
from ..network.worker import with_network_errors
from .engine.calls import EngineCalls

_PORT = re.compile(r"veth[0-9a-z]+")


class MachineBridge(Bridge):
    """``base`` is the machine's directory."""

    def __init__(self, calls: EngineCalls, base: Path) -> None:
        self._calls = calls
        self._attachments_file = base / "attachments.json"
        self._ports_file = base / "bridge-ports.json"
        self.saved = _read(self._attachments_file, SavedAttachments)
        self._ports = _read(self._ports_file, BridgePorts)
        self._saving = asyncio.Lock()
        self._starting = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()
        self._sealed: set[SealedNamespace] = set()
        self._peers: Mapping[str, frozenset[str]] = {}

    def save(self, saved: SavedAttachments, done: Done) -> None:
        self.saved = saved
        write = partial(write_atomically, self._attachments_file, saved.dump(), sync=True)
        self._spawn(self._in_turn(self._saving, write, done))

    def restore_ports(self, done: Done) -> None:
        self._spawn(self._in_turn(self._starting, self._restore, done))

    def _restore(self) -> None:
        """Load the table, also with the marked ports that version 0.10.0 has dropped from the file."""
        marked = {port: address for port, address in _read_ports().items() if address}
        self._ports = msgspec.structs.replace(self._ports, bound=self._ports.bound | marked)
        self._load(self._ports)

    def allow_peers(self, peers: Mapping[str, frozenset[str]]) -> None:
        self._peers = peers
        for namespace in self._sealed:
            namespace.allow(peers.get(namespace.address, frozenset()))

    def add_sealed(self, namespace: SealedNamespace) -> None:
        """Keep the peers of a namespace up to date."""
        self._sealed.add(namespace)
        namespace.allow(self._peers.get(namespace.address))

    def remove_sealed(self, namespace: SealedNamespace) -> None:
        """Undo :meth:`add_sealed`."""
        self._sealed.discard(namespace)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = self._calls.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _in_turn(self, lock: asyncio.Lock, work: Callable[[], None], done: Done) -> None:
        try:
            async with lock:
                await self._calls.stream(partial(with_network_errors, work))
        except NetworkError as error:
            done(None, error)
        else:
            done("", None)

    @asynccontextmanager
    async def admitting(self, networking: Networking) -> AsyncIterator[None]:
        """Surrounds the start of a container; raises ``OSError``.

        After an error the engine may still start it, so the address remains open until the next start.
        """
        if not networking.address:
            yield
            return
        async with self._starting:
            await self._settle(networking.container_range, networking.address)
            yield
            await self._settle(networking.container_range, "")

    async def _settle(self, container_range: str, starting: str) -> None:
        """Give the ports that have appeared to the container that was being started, and expect the next one."""

        def work() -> None:
            ports = _read_ports()
            marked = {port: address for port, address in ports.items() if address}
            bound = self._ports.settled(ports).bound | marked
            new = [port for port, address in bound.items() if address and port not in marked]
            self._ports = BridgePorts(container_range, bound, starting)
            write_atomically(self._ports_file, self._ports.dump())
            self._load(self._ports)
            with suppress(NetworkError):  # A container has ended already.
                mark_ports({port: bound[port] for port in new})

        job = self._calls.stream(partial(with_network_errors, work))
        try:
            await asyncio.shield(job)
        except asyncio.CancelledError:
            await asyncio.wait([job])  # the next start must not overtake it
            raise
        except NetworkError as error:
            raise OSError(f"its port on the bridge cannot be protected: {error}") from None

    @staticmethod
    def _load(ports: BridgePorts) -> None:
        if ports.container_range:
            transactions.run(isolation.port_rules(ports))


def _read_ports() -> dict[str, str]:
    """Return the ports of containers, each with the address in its mark.  A marked one may have lost its bridge."""
    # With "type veth", ip prints an empty row for each link until the first container has loaded that module.
    listed = json.loads(run_program(("ip", "-json", "link", "show")))
    return {
        link["ifname"]: marked_address(link)
        for link in listed
        if _PORT.fullmatch(link["ifname"]) and (link.get("master") in BRIDGES or marked_address(link))
    }


def _read[R: Record](path: Path, kind: type[R]) -> R:
    """A file's record; an empty one if the file is missing or damaged."""
    try:
        return kind.load(path.read_bytes())
    except OSError, msgspec.DecodeError:
        return kind()
