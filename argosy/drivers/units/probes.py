"""Health checks of units, and the checks of a machine before it reboots."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import subprocess
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPException
from ipaddress import ip_address
from typing import Any, NamedTuple

from argosy_core.rules.workloads import Instance, Probe
from kernel.util.host_port import PORT_MAX, join_host_port, split_host_port

from ..defects import report_port_defect
from ..machine import descriptors, priority
from ..machine.processes import visible_start
from ..shim.child import SetupError, find_user
from ..slots import reboot_blockers
from . import listeners

#: Seconds for a Prometheus server to answer a query.
QUERY_S = 8.0
#: Seconds between two checks whether a command has ended, where there are no pidfds.
POLL_S = 0.02
#: Units whose sockets are remembered.  Nothing tells when a container has left, so the oldest are forgotten.
KNOWN_MAX = 4_096
#: A wrong address, command line, user or answer raises one of these.
_WRONG_CHECK = (ValueError, SetupError, HTTPException)
Verdict = tuple[bool, str]


class _Listener(NamedTuple):
    """What accepts the connections of a check."""

    problem: str = ""  # why its answer does not count as the unit's
    is_proxy: bool = False  # a container engine, which accepts them whether the container does or not


class Prober:
    """Runs checks.  ``processes_of`` gives the process ids of an instance, None if they are not known."""

    def __init__(self, processes_of: Callable[[Instance], list[int] | None]) -> None:
        self._processes_of = processes_of
        self._known: dict[str, tuple[frozenset[str], _Listener]] = {}  # by unit: sockets that are known to be its own
        self._commands: set[asyncio.Future[int]] = set()  # held until they have ended, also after a timeout
        #: The unit that each running command checks, by process id.
        self.checked_units: dict[int, str] = {}

    def forget(self, unit: str) -> None:
        """The unit left this machine."""
        self._known.pop(unit, None)

    async def run(self, probe: Probe) -> Verdict:
        """(whether the check passed, detail)."""
        try:
            return await asyncio.wait_for(self._check(probe), probe.timeout)
        except TimeoutError:
            return False, f"no answer within {probe.timeout:g} s"
        except Exception as error:  # without a result, the unit would never be checked again
            if not isinstance(error, _WRONG_CHECK):
                report_port_defect(error, "a health check")
            return False, str(error) or type(error).__name__

    async def _check(self, probe: Probe) -> Verdict:
        if probe.kind == "exec":
            return await self._run_command(probe)
        if probe.kind in ("tcp", "http"):
            return await self._connect(probe)
        if probe.kind == "users":
            users = await asyncio.to_thread(reboot_blockers.logged_in)
            return not users, ", ".join(users)
        if probe.kind == "query":
            server, _, expression = probe.target.partition(" ")
            result = await asyncio.to_thread(reboot_blockers.query, server, expression, QUERY_S)
            return not result, result
        raise ValueError(f"{probe.kind}: no such check")

    async def _connect(self, probe: Probe) -> Verdict:
        endpoint, _, path = probe.target.partition("/")
        host, number = _resolve(endpoint, probe.environment)
        host, reader, writer = await _open(host, number)
        try:
            address = writer.get_extra_info("peername")[0]
            is_local = ip_address(address).is_loopback or address == writer.get_extra_info("sockname")[0]
            if probe.instance is not None and is_local:
                listener = await asyncio.to_thread(self._listener, probe.instance, address, number)
                if listener.problem:
                    return False, listener.problem
                if probe.kind == "tcp" and listener.is_proxy:
                    return await _behind_proxy(probe.instance, number, reader, probe.timeout / 2)
            if probe.kind == "tcp":
                return True, "connected"
            authority = join_host_port(host, number)
            writer.write(f"GET /{path} HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\n\r\n".encode())
            status = (await reader.readline()).decode("latin-1").split(" ", 2)
            if len(status) < 2:
                return False, "not HTTP"
            return status[1].startswith(("2", "3")), f"HTTP {status[1]}"
        finally:
            writer.close()

    def _listener(self, instance: Instance, address: str, port: int) -> _Listener:
        """Who accepts the connections to a port of this machine."""
        is_published = instance.published is not None
        if instance.published is not None and port not in instance.published:
            return _Listener(f"port {port} is not published by this container: PublishPort= does that")
        sockets = listeners.listening(address, port)
        if not sockets:  # the kernel redirects the port, or the engine has a network namespace of its own
            return _Listener(is_proxy=is_published)
        known, listener = self._known.get(instance.unit, (frozenset(), _Listener()))
        if sockets <= known:
            return listener
        own = [] if is_published else self._processes_of(instance)
        foreign = listeners.foreign(sockets, own) if own is not None else frozenset()
        other = listeners.foreign_owner(foreign, [])
        # a container starts only if its engine can bind the port, and only root sees the engine's sockets
        if other and not (is_published and other == listeners.HIDDEN):
            return _Listener(f"port {port} is answered by {other}, not by this unit")
        listener = _Listener(is_proxy=bool(foreign))
        self._known[instance.unit] = sockets, listener
        if len(self._known) > KNOWN_MAX:
            self.forget(next(iter(self._known)))
        return listener

    async def _run_command(self, probe: Probe) -> Verdict:
        found = find_user({"user": probe.user, "group": probe.group}) if os.geteuid() == 0 else None
        environment = probe.environment
        identity = dict[str, Any]()
        if found is not None:
            uid, gid, groups, variables = found
            identity = {"user": uid, "group": gid, "extra_groups": groups}
            environment = {**variables, **environment}
        process = subprocess.Popen(  # noqa: ASYNC220 - uvloop starts none as another user
            shlex.split(probe.target),
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            **identity,
        )
        priority.reset(process.pid)
        descriptors.restore(process.pid)
        ended = asyncio.ensure_future(_exit_status(process))
        self._commands.add(ended)
        ended.add_done_callback(self._commands.discard)
        if probe.instance is not None:
            self.checked_units[process.pid] = probe.instance.unit
            ended.add_done_callback(lambda _: self.checked_units.pop(process.pid, None))
        try:
            code = await asyncio.shield(ended)
        except asyncio.CancelledError:
            process.kill()
            raise
        return code == 0, f"exit status {code}"


def _resolve(endpoint: str, environment: dict[str, str]) -> tuple[str, int]:
    """Host and port of ``HOST:PORT``, in which the port may be the name of a variable; raises ``ValueError``."""
    expanded = re.sub(r"(?<=:)\w+$", lambda port: environment.get(port[0], port[0]), endpoint)
    try:
        return split_host_port(expanded)
    except ValueError:
        raise ValueError(f"{expanded}: the port must be a number from 0 to {PORT_MAX}") from None


async def _open(host: str, port: int) -> tuple[str, asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect, and return the host that was used; without one, try the loopback address of IPv4, then of IPv6."""
    first = host or "127.0.0.1"
    try:
        return first, *await asyncio.open_connection(first, port)
    except OSError:
        if not host:
            with suppress(OSError):
                return "::1", *await asyncio.open_connection("::1", port)
        raise


async def _behind_proxy(instance: Instance, port: int, reader: asyncio.StreamReader, seconds: float) -> Verdict:
    """Whether a container accepts the connection that its engine's proxy has accepted.

    The kernel shows a container's sockets, except in a sandbox or a virtual machine.  If it shows none, the proxy
    decides: it closes the connection when the container refuses it.
    """
    target = instance.targets.get(port)
    is_visible = bool(visible_start(instance.pid, instance.container))
    if target and is_visible and await asyncio.to_thread(listeners.is_reachable_inside, instance.pid, target):
        return True, "connected"
    try:
        is_accepted = bool(await asyncio.wait_for(reader.read(1), seconds))
    except TimeoutError:
        is_accepted = True
    except ConnectionError:
        is_accepted = False
    if is_accepted:
        return True, "connected"
    where = f"port {target} of the container" if target else f"the container's port that is published as {port}"
    return False, f"nothing listens at {where}, or only on its loopback address"


async def _exit_status(process: subprocess.Popen[bytes]) -> int:
    """Wait for a child without a thread: with pidfd_open(2) where Python and the kernel have it, else by polling."""
    try:
        handle = os.pidfd_open(process.pid)
    except AttributeError, OSError:
        while (code := process.poll()) is None:  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(POLL_S)
        return code
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    loop.add_reader(handle, ended.set)
    try:
        await ended.wait()
    finally:
        loop.remove_reader(handle)
        os.close(handle)
    return process.wait()
