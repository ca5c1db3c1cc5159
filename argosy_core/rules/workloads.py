"""Interfaces to what runs on a machine for its units: processes, and containers.

``argosy/drivers/processes/port.py`` and ``argosy/drivers/containers/port.py`` implement them for real,
``tests/sim/ports/processes.py`` in the simulator; ``tests/ports/`` runs the same cases against all of them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePath
from types import MappingProxyType
from typing import Any, NamedTuple, Protocol

import msgspec

from .causes import Cause
from .container.arguments import ContainerRun, ImageSource
from .container.host_names import HostName, Naming
from .container.kept import Kept
from .records.machines import Devices
from .service import Exit
from .sessions import Channel, Execute
from .unitfile.directives.native import Native
from .unitfile.execution import Setup
from .unitfile.secrets import Secret
from .unitfile.spec import Condition

#: Exit status of a container that could not be created or started, as in ``docker run``.
NOT_CREATED = 125


# -- events ---------------------------------------------------------------------------------------------


class Event(msgspec.Struct, frozen=True, tag_field="ev", tag="Event"):
    """What a handle reports.  Tags and fields of :data:`ShimEvent` are the shim's JSON protocol.

    ``step`` names the command that an event is about, as passed to :meth:`Handle.run`.
    """


class Started(Event, frozen=True, tag="started"):
    """A command runs."""

    step: str
    main: bool
    pid: int
    container: str = ""
    #: of a container: its address on the private network, if any, and the TCP ports that it or its image exposes
    address: str = ""
    exposed: tuple[int, ...] = ()


class Failed(Event, frozen=True, tag="failed"):
    """A command could not be started."""

    step: str
    main: bool
    error: str
    code: int = NOT_CREATED
    cause: Cause = Cause.APPLICATION


class Ended(Event, frozen=True, tag="ended"):
    """A command ended, by itself with an exit code or by a signal."""

    step: str = ""
    main: bool = False
    code: int = 0
    signal: int = 0
    dumped: bool = False
    oom: bool = False
    fenced: bool = False  # ended because the machine's lease ran out
    left: bool = False  # other processes of the unit still run

    @property
    def exit(self) -> Exit:
        """How it ended."""
        return Exit(self.code, self.signal, self.dumped, self.oom)


class MainFound(Event, frozen=True, tag="main"):
    """The answer to :meth:`Handle.find_main`; ``running``: the unit has processes, but no main one is known."""

    found: bool
    running: bool = False
    error: str = ""


class Notified(Event, frozen=True, tag="notify"):
    """The service sent a message of sd_notify(3)."""

    said: dict[str, str]


class Empty(Event, frozen=True, tag="empty"):
    """No process of the unit is left."""

    fenced: bool = False


class KnownProcess(msgspec.Struct, frozen=True):
    """A process that a handle found running; ``start`` is the kernel's start time of it."""

    step: str
    main: bool
    start: str = ""


class Keeper(msgspec.Struct, frozen=True):
    """What holds the unit's processes: a shim, by its process id, or a container."""

    pid: int = 0
    container: str = ""
    #: as in :class:`Started`
    address: str = ""
    exposed: tuple[int, ...] = ()


class Hello(Event, frozen=True, tag="hello"):
    """The first event of a handle, and of each new connection to the same shim: the state of the unit."""

    keeper: Keeper = msgspec.field(name="me")
    notes: dict[str, Any] = msgspec.field(name="meta")  # from :meth:`Handle.remember`
    processes: dict[int, KnownProcess]  # by process id
    ends: dict[str, Ended]  # of this run, by step; ``main`` for the main process
    empty: bool
    pending: tuple[ShimEvent, ...] = ()  # events since the last connection
    said: dict[str, str] = {}  # by the service, in messages of sd_notify(3)
    fenced: bool | None = None  # whether the unit stops with the machine's lease; None: as the handle was opened


class Lost(Event, frozen=True, tag="Lost"):
    """The last event of a handle.  ``gone``: no process of the unit runs; otherwise its state is unknown."""

    error: str
    gone: bool = True


class Pulling(Event, frozen=True, tag="Pulling"):
    """The engine is pulling the image of a container that is being started. It is repeated as the pull advances."""

    image: str
    #: the bytes that have arrived, and those of the layers whose size is known so far
    received: int = 0
    size: int = 0
    #: why the last attempt has failed, while the pull waits for the next
    refusal: str = ""


class Pulled(Event, frozen=True, tag="Pulled"):
    """The image has been pulled."""


class EngineSilent(Event, frozen=True, tag="EngineSilent"):
    """The engine does not answer; the start is tried again."""

    error: str


class HealthChanged(Event, frozen=True, tag="HealthChanged"):
    """The engine's own health check of a container: ``healthy``, ``unhealthy`` or ``starting``."""

    status: str
    detail: str = ""
    #: Docker calls a paused container unhealthy, until a check passes after the pause.
    is_from_pause: bool = False


class StartAsked(Event, frozen=True, tag="StartAsked"):
    """Somebody on the machine asks for a new run of the unit (``systemctl start``, ``docker restart``).

    The request is answered by the next start of ExecStart=, or by :meth:`Handle.decline_start`.
    """


class StopAsked(Event, frozen=True, tag="StopAsked"):
    """Somebody on the machine ends the current run (``systemctl stop``)."""


#: Events that a shim sends.
ShimEvent = Hello | Started | Failed | Ended | MainFound | Notified | Empty


# -- what runs ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Process:
    """A command on the machine."""

    argv: Sequence[str]
    environment: dict[str, str]
    main: bool = False
    setup: Setup = field(default_factory=Setup)
    native: Native = field(default_factory=Native)
    warnings: Sequence[str] = ()  # about its environment files, for the log


@dataclass(frozen=True, slots=True)
class Inside:
    """A command inside the unit's running container."""

    argv: Sequence[str]
    environment: dict[str, str]
    options: Execute = field(default_factory=Execute)  # of a session
    hook: str = ""  # the label of the container that has the command, instead of the other fields


class Session(Protocol):
    """An operator's command in a unit, with a terminal or with pipes."""

    #: whether it ends with the unit's shim
    needs_shim: bool
    #: exit status once it ended (128 and the number of a signal), and why it could not run
    code: int | None
    error: str

    @property
    def has_news(self) -> bool:
        """Whether there is output to fetch, or the command has ended."""

    def fetch(self) -> list[tuple[str, bytes]]:
        """(stream, bytes) since the last call."""

    def write(self, data: bytes) -> None:
        """Input for the command; raises ``BufferError`` if too much of it is unread."""

    def end_input(self) -> None:
        """Let the command read an end of file."""

    def resize(self, rows: int, columns: int) -> None:
        """Change the size of the terminal."""

    def begun(self) -> None:
        """The handle reported that the command started."""

    def ended(self, code: int, error: str = "") -> None:
        """The handle reported that the command ended."""

    def hang_up(self) -> None:
        """End the command because its unit stops."""

    def close(self) -> None:
        """End the command and discard its output."""


#: Gets whether a check has passed, or None if it was not run.
CheckDone = Callable[[bool | None], None]


class Exchange(NamedTuple):
    """The messages that a connection has carried so far. For TCP, those are its segments with data.

    The kernel counts nothing for a Unix socket. Each wakeup of the process that serves it stands for an answer.
    """

    sent: int = 0
    received: int = 0


class Activity(NamedTuple):
    """What the processes of a container are doing at one moment. Those of its health check are left out."""

    #: The CPU time that each has used, by its id.
    cpu_s: Mapping[int, float]
    #: The names of their open connections to what may be a database.
    connections: frozenset[str] = frozenset()
    #: The ports, at any address, on which they have accepted every connection so far.
    accepting: tuple[int, ...] = ()
    #: The connections on which they have spoken last, or whose own process in the database is busy.
    awaiting: frozenset[str] = frozenset()
    #: What each connection has carried, if that is known.
    exchanges: Mapping[str, Exchange] = MappingProxyType({})
    #: How often they have written to each file in a volume or a bound folder since the previous look, by its path.
    writes: Mapping[str, int] = MappingProxyType({})
    #: The connections whose peers are known to be databases.
    databases: frozenset[str] = frozenset()
    #: The ports of their own ends, by which a database knows its clients.
    client_ports: Mapping[str, int] = MappingProxyType({})
    #: The ports to which ``connections`` lead.
    peer_ports: frozenset[int] = frozenset()
    #: The names of the connections to databases that were closed a short time ago.
    closed: frozenset[str] = frozenset()


class Handle(Protocol):
    """The connection to the processes or the container of one unit.  It reports events and decides nothing."""

    def run(self, step: str, command: Process | Inside | ContainerRun) -> None:
        """Start a command; ``Started`` or ``Failed`` follows, and later ``Ended``.

        A container is the main process of its unit.  Raises ``ValueError`` for a command that is too large.
        """

    def enter(
        self, name: str, command: Process | Inside, size: tuple[int, int] | None, on_news: Callable[[], None]
    ) -> Session:
        """Run a command for an operator; raises ``OSError`` and ``ValueError`` if it cannot be.

        ``size``: rows and columns of its terminal, None for pipes.  ``on_news`` is called when there is
        something to fetch.  Events whose step is ``name`` are for the session.
        """

    def open_channel(self, request: Channel, size: tuple[int, int] | None, on_news: Callable[[], None]) -> Session:
        """As :meth:`enter`, for the sessions that run no command."""
        raise OSError("it is not a container")

    def end_session(self, name: str) -> None:
        """Kill what an operator's session runs."""

    def kill(self, number: int, whole: bool) -> None:
        """Send a signal to the main process, or to all; ``Empty`` follows when none is left."""

    def decline_start(self) -> None:
        """The unit does not start in spite of :class:`StartAsked`; only a handle that reports that has to act."""
        return

    def remember(self, notes: dict[str, Any]) -> None:
        """Keep notes for the next host process; a new ``invocation`` among them begins a new run."""

    def keep_volumes(self) -> None:
        """Hand volumes without a name from each container to the next; processes have none."""
        return

    def keep_container(self) -> None:
        """Keep the running container for the next run, even if its start has not asked for that."""
        return

    def kept_container(self) -> Kept | None:
        """Return the container that the unit keeps between its runs, if there is one."""
        return None

    def discard_container(self, reason: str = "") -> None:
        """Remove the kept container, unless it is running or starting. A ``reason`` goes to the unit's log."""
        return

    def keep_host_name(self, wanted: HostName) -> None:
        """Store the host name of a running container with its data."""
        return

    def check_health(self, interval_s: float, patience_s: float, done: CheckDone) -> None:
        """Run the container's health check once, without the engine counting its result.

        It is not run while the engine itself checks at least every ``interval_s`` seconds. If it exceeds a timeout
        that is shorter than ``patience_s``, it is run once more with that many seconds.
        """
        done(None)

    def check_ports(self, ports: Sequence[int], done: CheckDone) -> None:
        """Check whether one of the container's ports accepts connections.  It passes if that cannot be known."""
        done(True)

    def find_ports(self, done: Callable[[tuple[int, ...] | None], None]) -> None:
        """List the container's TCP ports that others can reach. The result is None if that cannot be known."""
        done(None)

    def find_socket_paths(self, done: Callable[[tuple[str, ...] | None], None]) -> None:
        """List the paths of the container's listening Unix sockets. The result is None if that cannot be known."""
        done(None)

    def measure_activity(self, done: Callable[[Activity | None], None]) -> None:
        """Look at the container's processes. The result is None if that is impossible."""
        done(None)

    def read_inside(self, argv: list[str], done: Callable[[str | None], None]) -> None:
        """Run a quick command in the container. The result is its output, or None if it has not succeeded."""
        done(None)

    def check_busy(self, done: CheckDone) -> None:
        """Check whether a process of the container is computing or reading its disk at this moment."""
        done(None)

    def find_main(self, pid_file: str, guess: bool) -> None:
        """Search for the main process of a forking service; ``MainFound`` follows."""

    def tidy(self, directories: list[str], files: list[str]) -> None:
        """Remove runtime directories, a PID file and the control group after a run."""

    def quit(self) -> None:
        """End all processes of the unit; ``Lost`` follows."""

    def abandon(self, done: Callable[[bool], None]) -> None:
        """Send SIGKILL to every process of the unit, and disconnect without waiting for those that hang in the kernel.

        ``done`` gets False, and the handle stays open, if a command may still start.  The unit's files stay.
        For containers, see :meth:`Containers.release`.
        """
        done(False)

    def close(self) -> None:
        """Disconnect.  The processes continue; no more events are reported."""


class Runner(Protocol):
    """What processes and containers have in common."""

    def open(self, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> Handle:
        """Connect to the processes or the container of a unit; ``Hello`` is reported first, or ``Lost``.

        ``fenced``: it is ended when the machine's lease is not renewed.
        """

    def existing(self) -> list[str]:
        """The units that have processes, a container or files on this machine."""

    def forget(self, unit: str) -> None:
        """Remove the files of a unit that left this machine; its log is kept."""


# -- processes ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Instance:
    """The instance that must answer a health check: a unit's processes, or its container."""

    unit: str
    container: str = ""
    pid: int = 0
    #: ports of the machine at which the engine answers for the container; None: the unit listens itself
    published: frozenset[int] | None = None
    #: the port of the container to which each of them leads
    targets: Mapping[int, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Probe:
    """A check: of a unit's health, or of what may prevent a reboot.

    ``kind``: ``exec``, ``tcp`` or ``http``; ``users``: nobody is logged in; ``query``: a query to a
    Prometheus server (``URL EXPRESSION``) has no result.
    """

    kind: str
    target: str
    environment: dict[str, str]  # of a command; also where the name of a port is looked up
    timeout: float
    #: the user and group of a command; empty for those of the host process
    user: str = ""
    group: str = ""
    #: the instance that must own the checked port; None if any listener may answer
    instance: Instance | None = None


@dataclass(frozen=True, slots=True)
class RunningProcess:
    """A row of a unit's process tree; memory is resident memory, shared pages included."""

    pid: int
    depth: int
    command: str
    memory_bytes: int
    cpu_s: float


class LogLine(NamedTuple):
    """One line of a unit's log; ``time`` in seconds since 1970."""

    time: float
    text: str
    invocation: str = ""


class LogPage(NamedTuple):
    """Lines of a log, the position after them, and notices about missing lines."""

    position: str
    lines: list[LogLine]
    notices: tuple[str, ...] = ()


class LogFilter(NamedTuple):
    """Selects the lines up to a Unix time that match a regular expression; 0 and an empty one select all."""

    until: float = 0.0
    pattern: str = ""
    ignore_case: bool = False
    #: The last lines come from this side of the unit alone, instead of both.
    side: int | None = None


class Credentials(Protocol):
    """The directories in which units find their secrets."""

    def folder(self, unit: str) -> PurePath:
        """The directory of a unit."""

    def write(self, unit: str, user: str, group: str, files: list[tuple[Secret, bytes]]) -> None:
        """Replace the files of a unit; raises ``OSError``, and ``ValueError`` for a user that does not exist."""

    def drop(self, unit: str) -> None:
        """Remove the files of a unit."""


class Processes(Runner, Protocol):
    """The processes of units, and facts about the machine.  Callbacks run on the event loop."""

    boot_id: str
    credentials: Credentials  # secrets of units as files

    def set_lease(self, stop_in: float, kill_in: float, passed: Callable[[], float] = lambda: 0.0) -> None:
        """The machine's lease: fenced units get SIGTERM and SIGKILL after so many seconds unless it is renewed.

        ``passed``: how many of these seconds are over already.  Any thread may call.
        """

    def free_port(self) -> int:
        """A TCP port that is not in use."""

    def probe(self, probe: Probe, done: Callable[[bool, str], None]) -> None:
        """Run one check; ``done(passed, detail)`` follows."""

    def try_programs(self, done: Callable[[str | None], None]) -> None:
        """Start the installed programs that a host seldom runs.

        ``done`` gets the reason of a failure, an empty string if all work, or None if the machine has no such programs.
        """
        done(None)

    def read_environment(self, pattern: str) -> dict[str, bytes]:
        """The contents of all files that match an EnvironmentFile=, by path and in order; raises ``OSError``."""

    def variable(self, name: str) -> str | None:
        """A variable of the host process (PassEnvironment=)."""

    def unmet(self, wanted: list[Condition], host: tuple[str, ...], done: Callable[[Condition | None], None]) -> None:
        """Evaluate conditions; ``done`` gets the first that prevents the start, or None.

        ``host``: names and ids that ConditionHost= matches.
        """

    def running(self, unit: str, container: str, pid: int, done: Callable[[list[RunningProcess]], None]) -> None:
        """The process tree of a unit, or of a container by its id and first process."""

    def read_log(self, unit: str, lines: int, after: str, since: float, done: Callable[[LogPage], None]) -> None:
        """The last ``lines`` since a Unix time, or what follows the position ``after``."""

    def search_log(
        self,
        unit: str,
        lines: int,
        after: str,
        since: float,
        wanted: LogFilter,
        done: Callable[[LogPage | None, BaseException | None], None],
    ) -> None:
        """As :meth:`read_log`, of the ``wanted`` lines; ``done(page, error)`` is called on any thread."""

    def find_logs(self, units: list[str], done: Callable[[list[str]], None]) -> None:
        """The units that have a log on this machine, of these names and patterns."""


#: The seconds after which an engine that has accepted the request for its version counts as hung instead of slow.
ENGINE_HUNG_S = 15.0


class Containers(Runner, Protocol):
    """The containers of units."""

    #: the hash of the token in the reports of the container guard
    guard: str = ""

    def report_to(self, voters: Sequence[str]) -> None:
        """Let the container guard report to these transport addresses.  Repeating them costs nothing."""
        return

    def image_volumes(self, unit: str) -> Sequence[str]:
        """The volumes that the last container of a unit has declared, if they are kept.  It needs no engine."""
        return ()

    def naming(self, unit: str) -> Naming:
        """The generated host name of the last container of a unit.  It needs no engine."""
        return Naming()

    def release(self, unit: str, done: Callable[[bool], None], kills: bool = False) -> None:
        """Close a unit's handle without the engine, if nothing of it runs and a returning engine cannot start it.

        ``done`` gets whether that is so.  The unit's files and its stopped container stay.  ``kills``: its processes
        are killed first, and count as ended even if they still wait for a device.
        """
        done(False)

    def fetch(self, unit: str, source: ImageSource, done: Callable[[str], None]) -> None:
        """Pull an image before a unit needs it; ``done`` gets the reason of a failure, or an empty string."""

    def find_images(self, images: Sequence[str], done: Callable[[dict[str, int] | None], None]) -> None:
        """``done`` gets the unpacked bytes of those images that the engine has, or None if it does not answer."""
        done(None)

    def is_pulling(self) -> bool:
        """Whether a pull has made progress lately. That may be the pull of another image, for which a fetch waits."""
        return False

    def find_version(self, done: Callable[[str], None]) -> None:
        """Ask the engine for its version; ``done`` gets an empty string if it refuses, or after ``ENGINE_HUNG_S``."""

    def try_start(self, done: Callable[[str], None]) -> None:
        """Run a throwaway container without a registry; ``done`` gets the reason of a failure, or an empty string."""
        done("this runner has no throwaway container")

    def start_throwaway(self, name: str, run: ContainerRun, done: Callable[[str], None]) -> None:
        """Start a container of no unit as that of a unit is started, and answer HTTP on its port.

        ``done`` is as for :meth:`try_start`.  The container stays until it is removed, even after a failure.
        """
        self.try_start(done)

    def reach_throwaway(self, name: str, done: Callable[[str], None]) -> None:
        """Let that container look up its service and connect to it; ``done`` is as for :meth:`try_start`."""
        done("")

    def remove_throwaway(self, name: str, done: Callable[[], None]) -> None:
        """Remove that container, if it exists and the engine answers."""
        done()

    def find_devices(self, done: Callable[[Devices | None], None]) -> None:
        """Find the devices that containers can get; ``done`` gets None if the engine does not answer."""

    def find_settings(self, done: Callable[[tuple[str, ...] | None], None]) -> None:
        """Find the engine's settings that Argosy does not honour; ``done`` gets None if it does not answer."""
        done(())

    def sweep_soon(self, known: set[str]) -> None:
        """Remove containers of this machine that belong to no ``known`` unit."""
