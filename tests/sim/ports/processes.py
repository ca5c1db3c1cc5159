"""The processes port in the simulator: shims and workloads that obey the same rules.

A shim here outlives the host process, dies with the machine's power, and ends its workload
when the machine's lease is not renewed, exactly as ``argosy/drivers/shim`` does.  One ledger for
the whole ``World`` records what runs where, so a test detects a second copy the moment it exists.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import PurePath
from typing import Any

from argosy.drivers.storage_watch import Verdict
from argosy_core.rules.causes import cause_of_pull
from argosy_core.rules.container.arguments import ContainerRun, ImageSource
from argosy_core.rules.container.host_names import Naming
from argosy_core.rules.records.machines import Devices
from argosy_core.rules.unitfile.container import pods
from argosy_core.rules.unitfile.secrets import Secret
from argosy_core.rules.unitfile.spec import Condition
from argosy_core.rules.workloads import (
    ENGINE_HUNG_S,
    CheckDone,
    Containers,
    Credentials,
    Empty,
    Ended,
    EngineSilent,
    Event,
    Failed,
    Handle,
    HealthChanged,
    Hello,
    Inside,
    Keeper,
    KnownProcess,
    LogFilter,
    LogPage,
    Lost,
    Probe,
    Process,
    Processes,
    Pulled,
    Pulling,
    Runner,
    RunningProcess,
    Session,
    ShimEvent,
    Started,
)
from kernel.ports.protocols import Completeness
from kernel.sim import SimMachine, SimTimer

from .guard import SimGuard
from .images import IMAGE_BYTES, SimImageStore, SimPull
from .ledger import ProcessLedger

#: Virtual seconds until an image was fetched.
IMAGE_S = 3.0
#: Virtual seconds between two checks of a container that follows its storage.
_FOLLOW_S = 0.25
#: Virtual seconds between two requests to an engine that does not answer.
_ENGINE_RETRY_S = 1.0


class _Shim:
    """One unit's shim on one machine; survives the host process."""

    def __init__(self, workloads: Workloads, unit: str, fenced: bool, in_container: bool) -> None:
        self.workloads = workloads
        self.unit = unit
        self.fenced = fenced
        self.in_container = in_container
        self.notes: dict[str, Any] = {}
        self.main: KnownProcess | None = None
        self.pid = 0
        #: of its last container, on the private network
        self.address = ""
        #: the host name of its last container; simulated volumes have no marks
        self.naming = Naming()
        self.listener: SimHandle | None = None
        self.pending: list[ShimEvent] = []
        self.ends: dict[str, Ended] = {}
        self.alive = True
        self.was_fenced = False
        #: the mount points of the volumes that it follows, and the guard's verdict
        self.follows: tuple[str, ...] = ()
        self.verdict = Verdict(0.0)
        self._fence_timer: SimTimer | None = None
        #: what the engine has last said about the health of its container
        self.health: HealthChanged | None = None

    def emit(self, event: ShimEvent | HealthChanged) -> None:
        if isinstance(event, HealthChanged):
            self.health = event
        elif isinstance(event, Empty):
            self.health = None
        if self.listener is not None and self.listener.report(event):
            return
        if not isinstance(event, HealthChanged):
            self.pending.append(event)

    def start(self, step: str, main: bool, fence: int) -> None:
        world = self.workloads.world
        self.workloads.next_pid += 1
        if not main:
            world.note(f"{self.unit} runs {step} on {self.workloads.machine.name}")
            self.emit(Started(step, False, self.workloads.next_pid))
            world.call_later(0.01, lambda: self.emit(Ended(step)))
            return
        if self.fenced and world.now >= self.workloads.stop_at:
            self.emit(Ended(step, True, signal=9, fenced=True))
            return
        self.pid = self.workloads.next_pid
        self.main = KnownProcess(step, True, str(self.pid))
        self.was_fenced = False
        if self.notes.get("is_on_trial") and not self.fenced:
            self.workloads.ledger.on_trial.add((self.unit, self.workloads.machine.name))
        self.workloads.ledger.started(self.unit, self.workloads.machine.name, fence)
        self.emit(Started(step, True, self.pid, address=self.address))
        self.watch_lease()
        if self.fenced and self.follows:
            self.workloads.ledger.following.add((self.unit, self.workloads.machine.name))
            self.verdict = Verdict(world.now)
            self._follow_storage(self.main)
            self.workloads.guard.start()

    def _follow_storage(self, main: KnownProcess) -> None:
        """The container guard's rule; the simulated firewall never fails."""
        workloads = self.workloads
        now = self.workloads.world.now
        if self.main is not main or not self.alive:
            return
        if all(map(workloads.accepts_writes, self.follows)):
            self.verdict.answered_at = now
        if not workloads.guard.is_stuck and self.verdict.must_end(now, now < workloads.stop_at, is_refused=True):
            self.was_fenced = True
            self.end(9)
        else:
            workloads.world.call_later(_FOLLOW_S, lambda: self._follow_storage(main))

    def note_signal(self) -> None:
        """The host, not the fence, signals the workload."""
        workloads = self.workloads
        if self.main is not None and workloads.world.now < workloads.stop_at:
            workloads.ledger.signalled(self.unit, workloads.machine.name, self.pid)

    def end(self, number: int, status: int = 1) -> None:
        """The main process ends by a signal. If its number is 0, the process exits with ``status``."""
        main = self.main
        self.main = None
        if main is not None:
            self.workloads.ledger.ended(self.unit, self.workloads.machine.name)
            event = Ended(main.step, True, 0 if number else status, number, fenced=self.was_fenced)
            self.ends["main"] = event
            self.emit(event)
        self.emit(Empty())

    def watch_lease(self) -> None:
        """Stop the workload when the lease ends: SIGTERM first, then SIGKILL."""
        world = self.workloads.world
        main = self.main
        if not self.fenced or self.follows or main is None or not self.alive:
            return
        if world.now >= self.workloads.kill_at:
            self.was_fenced = True
            self.end(9)
            return
        due = self.workloads.kill_at
        if world.now < self.workloads.stop_at:
            due = self.workloads.stop_at
        elif not self.was_fenced:
            self.was_fenced = True
            world.call_later(world.random.random() * 2, lambda: self.end(15) if self.main is main else None)
        world.call_later(due - world.now + 0.001, self.watch_lease)

    def die(self) -> None:
        """The shim is killed, and its workload with it."""
        self.alive = False
        self.workloads.shims.pop(self.unit, None)
        if self.main is not None:
            self.main = None
            self.workloads.ledger.ended(self.unit, self.workloads.machine.name)
        if self.listener is not None:
            self.listener.report(Lost("the shim ended"))

    def lose_link(self, seconds: float) -> None:
        """Lose the connection for a while, then connect again."""
        listener = self.listener
        self.listener = None
        if listener is not None:
            listener.break_link(seconds)


class Workloads:
    """The shims of one machine: they live as long as its power does."""

    def __init__(self, machine: SimMachine, ledger: ProcessLedger) -> None:
        self.machine = machine
        self.world = machine.world
        self.ledger = ledger
        self.shims: dict[str, _Shim] = {}
        self.stop_at = 0.0
        self.kill_at = 0.0
        self.complete_at = 0.0  # as in the lease file
        self.next_pid = 100
        self.boots = 0
        #: whether the replicated volume at a mount point does
        self.accepts_writes: Callable[[str], bool] = lambda mount: False
        #: who is logged in
        self.users: list[str] = []
        self.guard = SimGuard(machine, self._refused, lambda: self.world.now < self.stop_at)
        #: whether the container engine answers
        self.has_engine = True
        #: why it starts no container although it answers
        self.runtime_failure = ""
        #: the seconds that it takes to state its version, or to refuse that
        self.engine_delay_s = 0.001
        #: the seconds that workloads take to exit after a signal other than SIGKILL, besides a random moment
        self.stop_s = 0.0
        #: whether processes wait for a device in the kernel, so that no signal ends them
        self.are_hung = False
        #: the volumes that every image declares
        self.image_volumes: tuple[str, ...] = ()
        #: the images in the engine; None if containers start without one
        self.images: SimImageStore | None = None
        #: whether the container of a unit passes a health check between those of its engine
        self.passes_check: Callable[[str], bool] = lambda unit: False
        #: whether the container of a unit listens on a port
        self.listens: Callable[[str, int], bool] = lambda unit, port: True

    def _refused(self) -> dict[str, bool]:
        followers = (shim for shim in self.shims.values() if shim.fenced and shim.follows and shim.main is not None)
        return {shim.unit: shim.verdict.refuses for shim in followers}

    def stop_engine(self, ends_containers: bool) -> None:
        """The engine is shut down with its containers, or is killed and leaves them running."""
        self.world.note(f"the engine of {self.machine.name} {'stops' if ends_containers else 'is killed'}")
        self.has_engine = False
        for shim in list(self.shims.values()) if ends_containers else ():
            if shim.in_container and shim.main is not None:
                shim.end(15)

    def power_off(self) -> None:
        """Lose all shims and processes at once."""
        for shim in self.shims.values():
            shim.alive = False
            if shim.main is not None:
                shim.main = None  # a signal that is still in flight has no effect
                self.ledger.ended(shim.unit, self.machine.name)
        self.shims.clear()
        self.guard.power_off()
        self.stop_at = self.kill_at = 0.0
        self.boots += 1


class SimSession(Session):
    """An operator's command: it prints its arguments, and ends."""

    needs_shim = False

    def __init__(self, argv: Sequence[str]) -> None:
        self.code = 0
        self.error = ""
        self._output = [("stdout", f"{' '.join(argv[1:])}\n".encode())]

    @property
    def has_news(self) -> bool:
        return True

    def fetch(self) -> list[tuple[str, bytes]]:
        out = self._output
        self._output = []
        return out

    def write(self, data: bytes) -> None:
        """The command ignores its input."""

    def end_input(self) -> None:
        """The command ignores its input."""

    def resize(self, rows: int, columns: int) -> None:
        """The command has no terminal."""

    def begun(self) -> None:
        """It began at once."""

    def ended(self, code: int, error: str = "") -> None:
        """It ended at once."""

    def hang_up(self) -> None:
        """It has ended."""

    def close(self) -> None:
        """It has ended."""


class SimHandle(Handle):
    """What ``open`` returns; valid for one incarnation of the host process."""

    def __init__(self, owner: SimRunner, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> None:
        self._owner = owner
        self._unit = unit
        self._fenced = fenced
        self._on_event = on_event
        self._closed = False
        self._shim: _Shim | None = None
        self._awaited = ""  # the step whose start waits for the engine, or for an image
        self._pull: SimPull | None = None
        owner.machine.later(0.02, self._connect)

    def _connect(self) -> None:
        if self._closed:
            return
        shims = self._owner.workloads.shims
        shim = shims.get(self._unit)
        if shim is None:
            shim = shims[self._unit] = _Shim(self._owner.workloads, self._unit, self._fenced, self._owner.in_containers)
        self._shim = shim
        shim.listener = self
        pending = shim.pending
        shim.pending = []
        processes = {shim.pid: shim.main} if shim.main is not None else {}
        self.report(
            Hello(
                keeper=Keeper(address=shim.address),
                notes=shim.notes,
                processes=processes,
                ends=shim.ends,
                empty=shim.main is None,
                pending=tuple(pending),
                fenced=shim.fenced,
            )
        )
        if shim.main is not None and shim.health is not None:
            self.report(shim.health)

    def break_link(self, seconds: float) -> None:
        """As when the real handle's connection ends, and a new one begins with ``Hello``."""
        self._shim = None

        def again() -> None:
            shim = self._owner.workloads.shims.get(self._unit)
            if shim is None:
                self.report(Lost("the shim ended"))
            elif shim.listener is None:
                shim.pending.clear()
                self._connect()

        self._owner.machine.later(seconds, again)

    def report(self, event: Event) -> bool:
        """Deliver, unless this host process is gone (then the shim keeps the event)."""
        machine = self._owner.machine
        if self._closed or not machine.alive or machine.life != self._owner.life:
            return False
        if machine.paused:
            machine.held.append(lambda: self._on_event(event))
        else:
            self._on_event(event)
        return True

    def run(self, step: str, command: Process | Inside | ContainerRun) -> None:
        if self._shim is None or not self._shim.alive or self._closed:
            return
        images = self._owner.workloads.images
        if isinstance(command, ContainerRun) and not self._owner.workloads.has_engine:
            self._await_engine(step, command)
        elif isinstance(command, ContainerRun) and images is not None and not images.has(command.source.image):
            self._await_image(step, command, images)
        elif isinstance(command, ContainerRun) and self._owner.workloads.runtime_failure:
            self.report(Failed(step, True, self._owner.workloads.runtime_failure))
            self.report(Empty())
        elif isinstance(command, ContainerRun):
            self._shim.follows = command.follows
            self._shim.address = command.networking.address
            if command.host_name is not None and not self._shim.naming.name:
                self._shim.naming = Naming(command.host_name.default)
            self._shim.start(step, True, int(command.create["Labels"]["argosy.generation"]))
        elif isinstance(command, Process) and command.main:
            self._shim.start(step, True, int(command.environment["ARGOSY_FENCE"]))
        else:
            self._shim.start(step, False, 0)

    def _await_engine(self, step: str, command: ContainerRun) -> None:
        def again() -> None:
            if self._awaited == step:
                self._awaited = ""
                self.run(step, command)

        self._awaited = step
        self.report(EngineSilent("the engine does not answer"))
        self._owner.machine.later(_ENGINE_RETRY_S, again)

    def _await_image(self, step: str, command: ContainerRun, images: SimImageStore) -> None:
        def done(error: str) -> None:
            self._awaited = ""
            self._pull = None
            if error:
                self.report(Failed(step, True, error, cause=cause_of_pull(command.source.image, error)))
                self.report(Empty())
            else:
                self.report(Pulled())
                self.run(step, command)

        self._awaited = step
        self.report(Pulling(command.source.image))
        self._pull = SimPull(images, command.source, self.report, done)

    def _cancel_pull(self) -> None:
        if self._pull is not None:
            self._pull.cancel()
            self._pull = None

    def kill(self, number: int, whole: bool) -> None:
        """Signal; the workload takes a moment to end."""
        del whole
        shim = self._shim
        if shim is None or self._closed:
            return
        self._cancel_pull()
        if step := self._awaited:
            self._awaited = ""
            self._owner.machine.later(0.001, lambda: shim.emit(Ended(step, True, signal=number)))
        shim.note_signal()
        delay = 0.001 if number == 9 else self._owner.machine.world.random.random() * 0.3
        main = shim.main
        if number != 9 and main is not None:
            delay += shim.workloads.stop_s

        def arrive() -> None:
            if (
                shim.alive and shim.main is main and not shim.workloads.are_hung
            ):  # a signal is for what ran when it was sent
                shim.end(number)

        self._owner.machine.world.call_later(delay, arrive)

    def remember(self, notes: dict[str, Any]) -> None:
        if self._shim is not None:
            if notes.get("invocation") != self._shim.notes.get("invocation"):
                self._shim.ends = {}
            self._shim.notes = dict(notes)

    def enter(
        self, name: str, command: Process | Inside, size: tuple[int, int] | None, on_news: Callable[[], None]
    ) -> SimSession:
        self._owner.machine.later(0.01, on_news)
        return SimSession(command.argv)

    def end_session(self, name: str) -> None:
        """It has ended."""

    def check_health(self, interval_s: float, patience_s: float, done: CheckDone) -> None:
        workloads = self._owner.workloads
        has_passed = workloads.passes_check(self._unit) if workloads.has_engine else None
        self._owner.machine.later(0.05, lambda: done(has_passed))

    def check_ports(self, ports: Sequence[int], done: CheckDone) -> None:
        has_passed = any(self._owner.workloads.listens(self._unit, port) for port in ports)
        self._owner.machine.later(0.001, lambda: done(has_passed))

    def find_main(self, pid_file: str, guess: bool) -> None:
        """Simulated workloads do not fork."""

    def tidy(self, directories: list[str], files: list[str]) -> None:
        """Nothing is left behind."""

    def abandon(self, done: Callable[[bool], None]) -> None:
        shim = None if self._closed else self._shim
        if shim is not None:
            self.close()
            shim.end(9)
        self._owner.machine.later(0.001, lambda: done(shim is not None))

    def quit(self) -> None:
        shim = self._shim
        if shim is None or self._closed:
            return
        is_hung = shim.main is not None and shim.workloads.are_hung
        if is_hung or (shim.in_container and not self._owner.workloads.has_engine):
            self._owner.machine.later(_ENGINE_RETRY_S, self.quit)
            return
        if shim.main is not None:
            shim.note_signal()
            shim.end(9)
        shim.alive = False
        self._owner.workloads.shims.pop(self._unit, None)
        self.report(Lost("the shim ended"))

    def close(self) -> None:
        self._closed = True
        self._cancel_pull()
        if self._shim is not None and self._shim.listener is self:
            self._shim.listener = None


class SimCredentials(Credentials):
    """The simulator has no files."""

    def folder(self, unit: str) -> PurePath:
        """Where a unit would find its secrets."""
        return PurePath("/run/credentials", unit)

    def write(self, unit: str, user: str, group: str, files: list[tuple[Secret, bytes]]) -> None:
        """Nothing is written."""

    def drop(self, unit: str) -> None:
        """Nothing was written."""


class SimRunner(Runner):
    """What runs on a machine, as one incarnation of its host process sees it."""

    in_containers = False

    def __init__(self, machine: SimMachine, workloads: Workloads) -> None:
        self.machine = machine
        self.workloads = workloads
        self.life = machine.life

    def open(self, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> SimHandle:
        return SimHandle(self, unit, fenced, on_event)

    def existing(self) -> list[str]:
        return sorted(unit for unit, shim in self.workloads.shims.items() if shim.in_container is self.in_containers)

    def forget(self, unit: str) -> None:
        self.workloads.shims.pop(unit, None)


class SimProcesses(SimRunner, Processes):
    """Processes print nothing, and need neither files nor an environment."""

    def __init__(self, machine: SimMachine, workloads: Workloads) -> None:
        super().__init__(machine, workloads)
        self.boot_id = f"{machine.name}-{workloads.boots}"
        self.credentials = SimCredentials()
        self.completeness = Completeness(workloads.complete_at)
        self._next_port = 20_000

    def set_lease(self, stop_in: float, kill_in: float, passed: Callable[[], float] = lambda: 0.0) -> None:
        """Set the deadlines of the lease, in seconds of this machine's clock."""
        self.workloads.complete_at = self.completeness.at
        before = self.workloads.stop_at
        self.workloads.stop_at = self.machine.world.now + (stop_in - passed()) / self.machine.rate
        self.workloads.kill_at = self.machine.world.now + (kill_in - passed()) / self.machine.rate
        if self.workloads.stop_at < before:  # after a planned restart: the shims wait for a later moment
            for shim in list(self.workloads.shims.values()):
                shim.watch_lease()

    def free_port(self) -> int:
        """The next port number."""
        self._next_port += 1
        return self._next_port

    def probe(self, probe: Probe, done: Callable[[bool, str], None]) -> None:
        """Passes while the unit's main process runs; a command or a query passes unless it ends with ``bad``."""
        passed = False
        detail = "simulated"
        if probe.kind == "users":
            detail = ", ".join(self.workloads.users)
            passed = not detail
        elif probe.kind in ("exec", "query"):
            passed = not probe.target.endswith("bad")
            detail = "exit status 1"
        elif probe.instance is not None:
            shim = self.workloads.shims.get(probe.instance.unit)
            passed = shim is not None and shim.main is not None
        self.machine.later(0.005, lambda: done(passed, detail))

    def read_environment(self, path: str) -> dict[str, bytes]:
        """The simulator has no files."""
        raise OSError(path)

    def variable(self, name: str) -> str | None:
        return None

    def unmet(self, wanted: list[Condition], host: tuple[str, ...], done: Callable[[Condition | None], None]) -> None:
        """All conditions hold."""
        del wanted, host
        self.machine.later(0.001, lambda: done(None))

    def running(self, unit: str, container: str, pid: int, done: Callable[[list[RunningProcess]], None]) -> None:
        shim = self.workloads.shims.get(unit)
        rows = [RunningProcess(shim.pid, 0, unit, 0, 0.0)] if shim is not None and shim.main is not None else []
        self.machine.later(0.001, lambda: done(rows))

    def read_log(self, unit: str, lines: int, after: str, since: float, done: Callable[[LogPage], None]) -> None:
        """Simulated workloads print nothing."""
        del unit, lines, after, since
        self.machine.later(0.001, lambda: done(LogPage("", [])))

    def search_log(
        self,
        unit: str,
        lines: int,
        after: str,
        since: float,
        wanted: LogFilter,
        done: Callable[[LogPage | None, BaseException | None], None],
    ) -> None:
        del wanted
        self.read_log(unit, lines, after, since, lambda page: done(page, None))

    def find_logs(self, units: list[str], done: Callable[[list[str]], None]) -> None:
        """Simulated workloads leave no log behind."""
        found = [unit for unit in units if unit in self.workloads.shims]
        self.machine.later(0.001, lambda: done(found))


class SimContainers(SimRunner, Containers):
    """The same workloads, from images that take a while to fetch."""

    in_containers = True

    def __init__(self, machine: SimMachine, workloads: Workloads) -> None:
        super().__init__(machine, workloads)
        self.guard = f"{machine.name}-{machine.life}"
        self._fetches: dict[tuple[str, str], list[Callable[[str], None]]] = {}  # by unit and image

    def report_to(self, voters: Sequence[str]) -> None:
        self.workloads.guard.report_to(self.guard, voters)

    def image_volumes(self, unit: str) -> Sequence[str]:
        return self.workloads.image_volumes

    def naming(self, unit: str) -> Naming:
        shim = self.workloads.shims.get(unit)
        return shim.naming if shim is not None else Naming()

    def release(self, unit: str, done: Callable[[bool], None], kills: bool = False) -> None:
        shim = self.workloads.shims.get(unit)
        handle = shim.listener if shim is not None and (kills or shim.main is None) else None
        if shim is not None and handle is not None:
            handle.close()
            shim.end(9)
        self.machine.later(0.001, lambda: done(handle is not None))

    def fetch(self, unit: str, source: ImageSource, done: Callable[[str], None]) -> None:
        """The registry lacks whatever has the tag ``missing``."""
        if self.workloads.images is not None:
            key = unit, source.image
            if key not in self._fetches:
                SimPull(self.workloads.images, source, lambda _: None, partial(self._end_fetch, key))
            self._fetches.setdefault(key, []).append(done)
            return
        why = f"image {source.image} could not be pulled: manifest unknown"
        self.machine.later(IMAGE_S, lambda: done(why if source.image.endswith(":missing") else ""))

    def _end_fetch(self, key: tuple[str, str], why: str) -> None:
        for done in self._fetches.pop(key):
            done(why)

    def find_images(self, images: Sequence[str], done: Callable[[dict[str, int] | None], None]) -> None:
        store = self.workloads.images
        sizes = {image: IMAGE_BYTES for image in images if store is None or store.has(image)}
        self.machine.later(0.001, lambda: done(sizes if self.workloads.has_engine else None))

    def is_pulling(self) -> bool:
        images = self.workloads.images
        return images is not None and self.machine.world.now < images.busy_until

    def find_version(self, done: Callable[[str], None]) -> None:
        delay_s = min(self.workloads.engine_delay_s, ENGINE_HUNG_S)
        self.machine.later(
            delay_s, lambda: done("28.0.0" if self.workloads.has_engine and delay_s < ENGINE_HUNG_S else "")
        )

    def try_start(self, done: Callable[[str], None]) -> None:
        """The container starts like that of a unit, but stays out of the cluster's ledger."""
        if not self.workloads.has_engine:
            self.machine.later(0.001, lambda: done("the engine does not answer"))
            return
        apart = Workloads(self.machine, ProcessLedger(self.machine.world))
        apart.runtime_failure = self.workloads.runtime_failure
        source = ImageSource(pods.IMAGE, pull="never", retries=0, retry_delay=0.0, login=None)

        def on_event(event: Event) -> None:
            if isinstance(event, Hello):
                handle.run("start", ContainerRun({"Image": pods.IMAGE, "Labels": {"argosy.generation": "0"}}, source))
            else:
                handle.close()
                done("" if isinstance(event, Started) else apart.runtime_failure or "the container has failed")

        handle = SimHandle(SimContainers(self.machine, apart), "throwaway", False, on_event)

    def find_devices(self, done: Callable[[Devices | None], None]) -> None:
        """Nothing is known about them."""
        done(None)

    def sweep_soon(self, known: set[str]) -> None:
        """Nothing is left behind."""
