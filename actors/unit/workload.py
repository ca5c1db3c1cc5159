"""The connection to a unit's shim or container, and what it reported."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum

from msgspec.structs import replace

from argosy_core.rules.recovery import End, Found, Notes
from argosy_core.rules.workloads import Ended, Event, Failed, Handle, Hello, Lost, Runner, Started


class Link(Enum):
    """The connection to the shim or container."""

    UNOPENED = "the unit's placement is not known yet"
    OPENING = "nothing is known to run"
    UP = "commands can be run"
    LOST = "the connection was lost; processes may still run"
    ENDING = "everything is being ended; no more commands are run"


class Workload:
    """The manager's view of what runs of its unit."""

    def __init__(self, unit: str) -> None:
        self.link = Link.UNOPENED
        self.runner: Runner | None = None  # where the unit runs: this machine's processes, or its containers
        self.fenced = True  # whether it ends with the machine's lease
        self.empty = True  # no process is left
        self.main_pid = 0
        self.container = ""
        self.address = ""  # of the container, on the private network
        self.exposed: tuple[int, ...] = ()  # the container's TCP ports
        self.notes = Notes()  # of the current run; the shim keeps them
        self._unit = unit
        self._handle: Handle | None = None

    @property
    def handle(self) -> Handle:
        """Runs commands; available after :meth:`open`."""
        assert self._handle is not None, f"{self._unit} was not placed here yet"
        return self._handle

    def open(self, runner: Runner, fenced: bool, on_event: Callable[[Event], None]) -> None:
        """Connect; ``Hello`` or ``Lost`` follows."""
        self.runner = runner
        self.fenced = fenced
        self._handle = runner.open(self._unit, fenced, on_event)

    def on_hello(self, event: Hello) -> Found:
        """Record a new connection, and return what the shim has seen of the current run."""
        self.link = Link.UP
        self.fenced = self.fenced if event.fenced is None else event.fenced
        self.empty = event.empty
        self.container, self.address, self.exposed = event.keeper.container, event.keeper.address, event.keeper.exposed
        if self.notes.invocation and not event.notes:
            self.handle.remember(self.notes.dump())  # a new shim: the old one died
        else:
            self.notes = Notes.load(event.notes)
        return Found(
            main=next((pid for pid, known in event.processes.items() if known.main), 0),
            steps=tuple(known.step for known in event.processes.values() if not known.main),
            empty=event.empty,
            ends={step: End(end.exit, end.fenced) for step, end in event.ends.items()},
            said=event.said,
        )

    def on_main_started(self, event: Started) -> None:
        """Record the new main process, or container."""
        self.main_pid = event.pid
        self.container = event.container
        self.address = event.address
        self.exposed = event.exposed

    def on_lost(self, event: Lost) -> None:
        """Record the end of the connection."""
        if event.gone:
            self.link = Link.OPENING
            self.empty = True
            self.main_pid = 0
        elif self.link is not Link.OPENING:
            self.link = Link.LOST

    def note(self, notes: Notes) -> None:
        """Store these notes in the shim, for the supervisor's next incarnation."""
        if notes != self.notes:
            self.notes = notes
            self.handle.remember(notes.dump())

    def kill_all(self) -> None:
        """Kill every process; ``Empty`` follows."""
        self.handle.kill(9, True)

    def quit(self) -> None:
        """Kill every process and end the shim; ``Lost`` follows."""
        self.link = Link.ENDING
        self.handle.quit()

    def end_session(self, name: str) -> None:
        """End a command that an operator runs in the unit."""
        if self._handle is not None:
            self._handle.end_session(name)

    def close(self) -> None:
        """Disconnect; the processes keep running."""
        if self._handle is not None:
            self._handle.close()


def as_step(event: Event) -> Event:
    """Convert an event of a oneshot container: the service sees a step, not its main process."""
    if isinstance(event, Hello):
        processes = {pid: replace(known, main=False) for pid, known in event.processes.items()}
        ends = {end.step: replace(end, main=False) for end in event.ends.values()}
        return replace(event, processes=processes, ends=ends)
    return replace(event, main=False) if isinstance(event, (Started, Failed, Ended)) else event
