"""Tells who on this machine has made a TCP connection (docs/decisions/security.md#named-keys-are-closed).

The kernel knows the client's socket and its user. The process that has the socket open belongs to a container, to a
unit, or to neither. Nothing here depends on what the client sends, or on the memory of an earlier host process.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from pathlib import Path
from typing import NamedTuple

from argosy_core.rules.records.sides import unit_of

from .machine import socket_holders, tcp_sockets
from .machine.processes import members, parent_of
from .machine.tcp_sockets import End, OpenSocket
from .processes.proc import shim_of
from .systemd import paths
from .systemd.notify import service_of
from .units.labels import folder_name, unit_name

#: The processes that are remembered as recent clients, and are searched first.
_RECENT_MAX = 8


class LocalClient(NamedTuple):
    """What the machine knows about a client. The default stands for a stranger."""

    #: It runs as root or as the host's own user, and not in a container.
    is_privileged: bool = False
    unit: str = ""


class LocalClients:
    """Identifies the clients of the host whose directory is ``base``."""

    def __init__(
        self,
        base: Path,
        unit_of_container: Callable[[str], str],
        unit_of_check: Callable[[int], str],
        bridge_address: str = "",
    ) -> None:
        """The functions map the id of a container, or of a health check's process, to a unit or an empty string.

        ``bridge_address`` is where the host listens for containers that have their own network namespace.
        """
        self._units = base.resolve() / "units"
        self._unit_of_container = unit_of_container
        self._unit_of_check = unit_of_check
        self._bridge_address = bridge_address
        self._recent: list[int] = []

    def identify(self, client: tuple[str, int], server: tuple[str, int]) -> LocalClient:
        """Return who has connected from one address to the other."""
        try:
            found, processes = self._locate(_end_of(client), _end_of(server))
            if found is None:
                return LocalClient()
            holders = self._holders(found, processes)
            clients = {self._classify(pid, found.user) for pid in holders}
        except OSError:  # The process has ended.
            return LocalClient()
        return clients.pop() if len(clients) == 1 else LocalClient()

    def _locate(self, client: End, server: End) -> tuple[OpenSocket | None, list[int]]:
        """Return the client's socket, and the processes that may have it."""
        is_on_bridge = str(server.address) == self._bridge_address
        if is_on_bridge:  # Docker masquerades the machine's own connections to its bridge.
            client = tcp_sockets.before_masquerading(client, server)
        found = tcp_sockets.ask_kernel(client, server)
        if found is None and client.address.is_loopback:  # The kernel may lack the module tcp_diag.
            found = tcp_sockets.search_tables(os.getpid(), client, server)
        if found is not None:
            return found, socket_holders.neighbours(found)
        if is_on_bridge and (processes := socket_holders.in_namespace_with(str(client.address))):
            return tcp_sockets.search_tables(processes[0], client, server), processes
        return None, []

    def _holders(self, found: OpenSocket, processes: list[int]) -> list[int]:
        """Most clients have either just started, or have connected before."""
        recent = [pid for pid in self._recent if pid in processes]
        others = sorted(set(processes).difference(recent), reverse=True)
        holders = socket_holders.holders(found, recent + others)
        if len(holders) == 1:
            self._recent = list(dict.fromkeys(holders + self._recent))[:_RECENT_MAX]
        return holders

    def _classify(self, pid: int, user: int) -> LocalClient:
        groups = os.fsdecode(Path(f"/proc/{pid}/cgroup").read_bytes())
        own_groups = os.fsdecode(Path("/proc/self/cgroup").read_bytes())
        if container := socket_holders.container_in(groups, own_groups):
            if socket_holders.is_named_by_stranger(groups, container, own_groups):
                return LocalClient()
            return LocalClient(unit=unit_of(self._unit_of_container(container)))
        is_privileged = user in (0, os.geteuid())
        if is_privileged:  # The containers of LXC and systemd-nspawn have no id.
            is_privileged = socket_holders.pid_namespace_depth(pid) == socket_holders.pid_namespace_depth(os.getpid())
        return LocalClient(is_privileged, unit_of(self._unit_in_systemd(pid) or self._unit_above(pid)))

    def _unit_in_systemd(self, pid: int) -> str:
        """Return the unit for which systemd runs a process. Each command but the main one has a service of its own."""
        service = service_of(pid)
        for unit in (service, f"{service.rpartition(':')[0]}.service") if service else ():
            if (self._units / folder_name(unit) / "systemd.json").exists():
                groups = (paths.group_of(paths.slice_group(is_fenced), service) for is_fenced in (True, False))
                return unit if any(pid in members(group) for group in groups) else ""
        return ""

    def _unit_above(self, pid: int) -> str:
        """Return the unit whose shim or health check is an ancestor of a process. A shim works in its unit's folder."""
        while pid > 1:
            if unit := self._unit_of_check(pid):
                return unit
            with suppress(OSError):
                folder = Path(os.readlink(f"/proc/{pid}/cwd"))
                if folder.parent == self._units and shim_of(folder) == pid:
                    return unit_name(folder.name)
            pid = parent_of(pid)
        return ""


def _end_of(address: tuple[str, int]) -> End:
    host = ip_address(address[0].partition("%")[0])
    if isinstance(host, IPv6Address) and host.ipv4_mapped is not None:
        return End(host.ipv4_mapped, address[1])
    return End(host, address[1])
