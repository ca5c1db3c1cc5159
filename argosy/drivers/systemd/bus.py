"""The connection to systemd over the system bus (org.freedesktop.systemd1(5)).

A lost connection is restored.  Watchers of units are notified of that, because they have missed signals.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, OrderedDict
from collections.abc import Callable
from contextlib import suppress
from itertools import chain
from typing import Any, NamedTuple

from dbus_fast import BusType, Message, MessageType, unpack_variants
from dbus_fast.aio import MessageBus

from kernel.errors import ExpectedError

logger = logging.getLogger("argosy.units")

_BUS = "org.freedesktop.DBus"
_NAME = "org.freedesktop.systemd1"
_ROOT = "/org/freedesktop/systemd1"
_MANAGER = f"{_NAME}.Manager"
_SERVICE = f"{_NAME}.Service"
_PROPERTIES = "org.freedesktop.DBus.Properties"
_UNITS = f"{_ROOT}/unit/"
_RULES = (
    f"type='signal',sender='{_NAME}',interface='{_PROPERTIES}',path_namespace='{_ROOT}/unit',arg0='{_SERVICE}'",
    f"type='signal',sender='{_NAME}',interface='{_MANAGER}',member='JobRemoved'",
    f"type='signal',sender='{_NAME}',interface='{_MANAGER}',member='JobNew'",
    f"type='signal',sender='{_BUS}',interface='{_BUS}',member='NameOwnerChanged',arg0='{_NAME}'",
)
#: Errors of the bus itself while systemd is not on it, as during ``systemctl daemon-reexec``.
_UNAVAILABLE = tuple(f"{_BUS}.Error.{name}" for name in ("NoReply", "ServiceUnknown", "NameHasNoOwner"))
#: Results of jobs that are kept: a job may end before the answer that names it is read.
_RESULTS_MAX = 4096
#: Requests that wait for an answer at the same time; the bus allows 128 (max_replies_per_connection).
_REQUESTS_MAX = 32
#: Seconds between attempts to connect.
_RETRY_S = 0.5

#: The properties of a service that changed; None: the connection is new, and changes were missed.
Watcher = Callable[[dict[str, Any] | None], None]


class SystemdError(ExpectedError):
    """systemd refused a request; the text is its reason."""


class Disconnected(SystemdError):
    """There is no connection to systemd now."""


class UnitState(NamedTuple):
    """The ACTIVE column of a unit, and the type of its job; empty if it has none."""

    active: str = "inactive"
    job: str = ""


def path_of(unit: str) -> str:
    """The object path of a unit (sd_bus_path_encode(3))."""
    return _UNITS + "".join(
        c if c.isascii() and c.isalnum() and (at or not c.isdigit()) else "".join(f"_{b:02x}" for b in c.encode())
        for at, c in enumerate(unit)
    )


class Systemd:
    """A client of systemd's D-Bus API.  Everything runs on the event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        #: the jobs of the shutdown wait for this host, so its own must neither wait for them nor conflict with them
        self._is_shutting_down = False
        self._bus: MessageBus | None = None
        self._connected = asyncio.Event()
        self._requests = asyncio.Semaphore(_REQUESTS_MAX)
        self._watchers: dict[str, Watcher] = {}  # by object path
        self._job_watchers: dict[str, Callable[[], None]] = {}  # by unit
        self._requested: Counter[str] = Counter()  # units for which a job is being requested
        self._results: OrderedDict[str, str] = OrderedDict()  # of jobs that ended, by object path
        self._jobs: dict[str, list[asyncio.Future[str]]] = {}  # systemd merges equal requests into one job
        self._task = loop.create_task(self._serve())

    def close(self) -> None:
        """Disconnect permanently."""
        self._task.cancel()

    async def ready(self) -> None:
        """Wait for a connection."""
        await self._connected.wait()

    # -- requests -------------------------------------------------------------------------------------

    async def start(self, unit: str, restart: bool = False) -> asyncio.Future[str]:
        """Start a unit; the future has the result of the job: ``done``, ``failed``, ``assert`` ...

        ``restart``: stop it first if it runs.
        """
        return await self._enqueue("RestartUnit" if restart else "StartUnit", unit)

    async def stop(self, unit: str) -> None:
        """Stop a unit, and forget its failure; does nothing if it is not loaded."""
        try:
            await (await self._enqueue("StopUnit", unit))
            await self._call_manager("ResetFailedUnit", "s", unit)
        except Disconnected:
            raise
        except SystemdError:
            pass  # it is not loaded

    async def load(self, unit: str) -> None:
        """Let systemd read the file of a unit again if it still knows an older one."""
        if await self._call(path_of(unit), _PROPERTIES, "Get", "ss", f"{_NAME}.Unit", "NeedDaemonReload"):
            await self._call_manager("Reload", "")

    async def properties(self, unit: str) -> dict[str, Any]:
        """All properties of a service."""
        found: dict[str, Any] = await self._call(path_of(unit), _PROPERTIES, "GetAll", "s", _SERVICE)
        return found

    async def states(self, *units: str) -> list[UnitState]:
        """The states of units at one moment."""
        rows = await self._call_manager("ListUnitsByNames", "as", list(units))
        found = {row[0]: UnitState(active=row[3], job=row[8]) for row in rows}
        return [found.get(unit, UnitState()) for unit in units]

    async def is_shutting_down(self) -> bool:
        """Whether the machine shuts down; once that is known, jobs are requested accordingly."""
        [target] = await self.states("shutdown.target")
        self._is_shutting_down = target.job == "start"
        return self._is_shutting_down

    async def setting(self, name: str) -> list[str]:
        """A property of systemd itself that is a list of strings."""
        found: list[str] = await self._call(_ROOT, _PROPERTIES, "Get", "ss", _MANAGER, name)
        return found

    def watch(self, unit: str, watcher: Watcher) -> None:
        """Call ``watcher`` when properties of the service change."""
        self._watchers[path_of(unit)] = watcher

    def unwatch(self, unit: str) -> None:
        """Undo :meth:`watch`."""
        self._watchers.pop(path_of(unit), None)

    def watch_jobs(self, unit: str, watcher: Callable[[], None]) -> None:
        """Call ``watcher`` when somebody else has queued a job for the unit."""
        self._job_watchers[unit] = watcher

    def unwatch_jobs(self, unit: str) -> None:
        """Undo :meth:`watch_jobs`."""
        self._job_watchers.pop(unit, None)

    async def _enqueue(self, member: str, unit: str) -> asyncio.Future[str]:
        """Ask for a job.  systemd announces it before it answers."""
        self._requested[unit] += 1
        try:
            mode = "ignore-dependencies" if self._is_shutting_down else "replace"
            return self._job(await self._call_manager(member, "ss", unit, mode))
        finally:
            self._requested -= Counter([unit])

    async def _call_manager(self, member: str, signature: str, *body: Any) -> Any:
        return await self._call(_ROOT, _MANAGER, member, signature, *body)

    async def _call(self, path: str, interface: str, member: str, signature: str, *body: Any) -> Any:
        bus = self._bus
        if bus is None:
            raise Disconnected("there is no connection to systemd")
        message = Message(
            destination=_NAME, path=path, interface=interface, member=member, signature=signature, body=list(body)
        )
        try:
            async with self._requests:
                return await _reply(bus, message)
        except Disconnected:
            self._drop(bus)
            raise

    def _job(self, path: str) -> asyncio.Future[str]:
        future: asyncio.Future[str] = self.loop.create_future()
        if path in self._results:
            future.set_result(self._results[path])
        else:
            self._jobs.setdefault(path, []).append(future)
        return future

    # -- the connection -------------------------------------------------------------------------------

    async def _serve(self) -> None:
        while True:
            try:
                bus = await MessageBus(bus_type=BusType.SYSTEM).connect()
                try:
                    await self._use(bus)
                finally:
                    bus.disconnect()
                    self._disconnected()
                    with suppress(Exception):
                        await _until_disconnected(bus)
            except Exception as error:
                logger.warning("there is no connection to systemd over the system bus: %s", error)
            await asyncio.sleep(_RETRY_S)

    async def _use(self, bus: MessageBus) -> None:
        """Serve requests and watchers until the connection ends."""
        bus.add_message_handler(self._on_signal)
        for rule in _RULES:
            await _reply(bus, _to_bus("AddMatch", rule))
        self._bus = bus
        await self._call_manager("Subscribe", "")
        self._connected.set()
        for watcher in list(self._watchers.values()):
            watcher(None)
        await _until_disconnected(bus)

    def _drop(self, bus: MessageBus | None) -> None:
        """End a connection on which signals of systemd were missed."""
        if bus is not None and bus is self._bus:
            self._disconnected()
            bus.disconnect()

    def _disconnected(self) -> None:
        self._bus = None
        self._connected.clear()
        waiting = self._jobs
        self._jobs = {}
        for future in chain.from_iterable(waiting.values()):
            if not future.done():
                future.set_exception(Disconnected("the connection to systemd ended"))

    def _on_signal(self, message: Message) -> None:
        if message.message_type is not MessageType.SIGNAL:
            return
        if message.member == "PropertiesChanged":
            watcher = self._watchers.get(message.path or "")
            if watcher is not None:
                watcher(unpack_variants(message.body[1]))
        elif message.member == "NameOwnerChanged":
            if message.body[1]:  # the previous owner
                self.loop.call_soon(self._drop, self._bus)
        elif message.member == "JobNew":
            unit = message.body[2]
            if unit in self._job_watchers and unit not in self._requested:
                self._job_watchers[unit]()
        elif message.member == "JobRemoved":
            _, job, _, result = message.body
            self._results[job] = result
            if len(self._results) > _RESULTS_MAX:
                self._results.popitem(last=False)
            for future in self._jobs.pop(job, ()):
                if not future.done():
                    future.set_result(result)


async def _until_disconnected(bus: MessageBus) -> None:
    await bus.wait_for_disconnect()  # type: ignore[no-untyped-call]


def _to_bus(member: str, rule: str) -> Message:
    """A request to the bus itself."""
    return Message(
        destination=_BUS, path="/org/freedesktop/DBus", interface=_BUS, member=member, signature="s", body=[rule]
    )


async def _reply(bus: MessageBus, message: Message) -> Any:
    """The first value of an answer; raises :class:`SystemdError`."""
    try:
        answer = await bus.call(message)
    except (OSError, EOFError) as error:
        raise Disconnected(str(error)) from None
    if answer is None:
        return None
    if answer.message_type is MessageType.ERROR:
        kind = Disconnected if answer.error_name in _UNAVAILABLE else SystemdError
        raise kind(str(answer.body[0]) if answer.body else str(answer.error_name))
    return unpack_variants(answer.body[0]) if answer.body else None
