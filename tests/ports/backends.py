"""The backends of the conformance tests, behind one interface: real shims, systemd, a real engine, the simulator."""

from __future__ import annotations

import asyncio
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Any

from argosy.drivers.containers.port import Containers
from argosy.drivers.processes.port import Processes
from argosy.drivers.systemd.claim import claim
from argosy.drivers.systemd.processes import SystemdProcesses
from argosy.drivers.units.labels import kill_marked
from argosy_core.rules.container.arguments import ContainerRun, run_arguments
from argosy_core.rules.unitfile.container import section
from argosy_core.rules.workloads import Ended, Event, Failed, Handle, Hello, Inside, Process, Session, Started
from kernel.sim import SimMachine, World

from ..real.engine import IMAGE
from ..sim.ports.ledger import ProcessLedger
from ..sim.ports.processes import SimContainers, SimProcesses, Workloads
from ..waiting import wait_until

ENVIRONMENT = {"PATH": "/bin:/usr/bin", "ARGOSY_FENCE": "1"}


class Unit:
    """A handle, and what it reported."""

    def __init__(self, backend: Backend, name: str, fenced: bool) -> None:
        self.backend = backend
        self.events: list[Event] = []
        self.sessions: dict[str, Session] = {}
        self.handle: Handle = backend.do(lambda: backend.runner.open(name, fenced, self._on_event))
        self.hello = self.await_(Hello)

    def _on_event(self, event: Event) -> None:
        """As a supervisor does: events of sessions are handed to them."""
        session = self.sessions.get(getattr(event, "step", ""))
        if session is None:
            self.events.append(event)
        elif isinstance(event, Started):
            session.begun()
        elif isinstance(event, Ended):
            session.ended(event.code)
        elif isinstance(event, Failed):
            session.ended(126, event.error)

    def seen[E: Event](self, kind: type[E]) -> list[E]:
        return [event for event in list(self.events) if isinstance(event, kind)]

    def await_[E: Event](self, kind: type[E], number: int = 1) -> E:
        """The n-th event of a kind."""
        self.backend.until(f"{kind.__name__} number {number}", lambda: len(self.seen(kind)) >= number)
        return self.seen(kind)[number - 1]

    def start(self, invocation: str = "one") -> Started:
        """Begin a run, whose main process ends when it is told to."""
        before = len(self.seen(Started))

        def run() -> None:
            self.handle.remember({"invocation": invocation, "fence": 1})
            self.handle.run("start.0", self.backend.main())

        self.backend.do(run)
        return self.await_(Started, before + 1)

    def do(self, verb: str, *arguments: Any) -> Any:
        return self.backend.do(lambda: getattr(self.handle, verb)(*arguments))

    def enter(self, name: str, command: Process | Inside) -> Session:
        """Run an operator's command.  Its session is known before the first event can arrive."""

        def begin() -> Session:
            self.sessions[name] = self.handle.enter(name, command, None, lambda: None)
            return self.sessions[name]

        return self.backend.do(begin)


class Backend(ABC):
    """One machine, with what runs on it; it outlives a host process."""

    runner: Any

    def __init__(self) -> None:
        self.units: list[Unit] = []

    def unit(self, name: str = "u.service", fenced: bool = False) -> Unit:
        self.units.append(Unit(self, name, fenced))
        return self.units[-1]

    @abstractmethod
    def do[T](self, work: Callable[[], T]) -> T:
        """Call something where the host process would."""

    @abstractmethod
    def until(self, what: str, condition: Callable[[], Any]) -> None:
        """Wait for a condition, in real or in simulated time."""

    def answer(self, ask: Callable[..., None], *arguments: Any) -> Any:
        """The result of a method that takes a callback."""
        found: list[Any] = []
        self.do(lambda: ask(*arguments, lambda *values: found.append(values)))
        self.until("an answer", lambda: found)
        return found[0] if len(found[0]) > 1 else found[0][0]

    @abstractmethod
    def set_lease(self, seconds: float) -> None:
        """Let fenced units run for so many seconds."""

    def main(self) -> Process | ContainerRun:
        """A main process that runs until it gets a signal."""
        return Process(["/bin/sleep", "1000"], ENVIRONMENT, True)

    def step(self, *argv: str) -> Process | Inside:
        """A command beside the main process."""
        return Process(argv, ENVIRONMENT)

    def close(self) -> None:  # noqa: B027 - not every backend has something to stop
        """Stop everything."""


def container() -> ContainerRun:
    spec = section.ContainerSpec(image=IMAGE, pull="never", networks=["none"], exec=["/bin/sleep", "1000"])
    return run_arguments(spec, "u.service", ENVIRONMENT, {"argosy.generation": "1"}, {}, {})


class Real(Backend):
    """An event loop in a thread, as the host process has one."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        self.processes = self.do(lambda: self._processes(folder))
        self.runner = self.processes

    def _processes(self, folder: Path) -> Processes:
        return Processes(self.loop, folder)

    def do[T](self, work: Callable[[], T]) -> T:
        async def call() -> T:
            return work()

        return asyncio.run_coroutine_threadsafe(call(), self.loop).result(30)

    def until(self, what: str, condition: Callable[[], Any]) -> None:
        wait_until(what, condition)

    def set_lease(self, seconds: float) -> None:
        self.processes.set_lease(seconds, seconds)

    def close(self) -> None:
        async def rest() -> None:
            for unit in self.units:
                unit.handle.close()
            if isinstance(self.runner, (Containers, SystemdProcesses)):
                self.runner.close()
            pending = {task for task in asyncio.all_tasks() if task is not asyncio.current_task()}
            if pending:
                await asyncio.wait(pending, timeout=30)

        asyncio.run_coroutine_threadsafe(rest(), self.loop).result(40)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join(30)
        self.loop.close()
        kill_marked(str(self.folder))


class RealSystemd(Real):
    """Processes that systemd runs."""

    def _processes(self, folder: Path) -> Processes:
        return SystemdProcesses(self.loop, folder, claim(folder))


class RealContainers(Real):
    """Containers in an engine of the tests' own."""

    def __init__(self, folder: Path, engine_url: str) -> None:
        super().__init__(folder)
        self.runner = self.do(lambda: Containers(engine_url, self.loop, folder, "m" * 32, "c" * 32))

    def main(self) -> ContainerRun:
        return container()

    def step(self, *argv: str) -> Inside:
        return Inside(argv, ENVIRONMENT)


class Simulated(Backend):
    """The simulator, in virtual time."""

    class Host:
        """No actors run in it."""

    def __init__(self) -> None:
        super().__init__()
        self.world = World(1)
        self.machine = SimMachine(self.world, "m1", lambda machine: self.Host())
        self.machine.start()
        workloads = Workloads(self.machine, ProcessLedger(self.world))
        self.processes = self.runner = SimProcesses(self.machine, workloads)
        self.set_lease(1000)

    def do[T](self, work: Callable[[], T]) -> T:
        return work()

    def until(self, what: str, condition: Callable[[], Any]) -> None:
        while not condition():
            assert self.world.step(), f"{what}: nothing happens any more"

    def set_lease(self, seconds: float) -> None:
        self.processes.set_lease(seconds, seconds)


class SimulatedContainers(Simulated):
    """The same, with containers."""

    def __init__(self) -> None:
        super().__init__()
        self.runner = SimContainers(self.machine, self.processes.workloads)

    def main(self) -> ContainerRun:
        return container()

    def step(self, *argv: str) -> Inside:
        return Inside(argv, ENVIRONMENT)
