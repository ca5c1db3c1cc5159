"""Messages between a machine and the supervisors of its units.

A supervisor runs one side of a unit, and calls itself by that side's local name
(``argosy_core/rules/records/sides.py``).
"""

from __future__ import annotations

from dataclasses import dataclass

from argosy_core.rules.records import EndpointRecord, StateRecord
from argosy_core.rules.records.sides import name_on_side
from argosy_core.rules.records.units import Insight, Served
from argosy_core.rules.sessions import Channel, Execute
from argosy_core.rules.unitfile.draft import MachineSpecifiers


@dataclass(frozen=True, slots=True)
class KeysNamedHere:
    """The machine publishes whether it has had a unit that may name keys, since its host has started."""

    are_named: bool


@dataclass(frozen=True, slots=True)
class Placement:
    """The scheduler's decision that a unit, with this content, belongs here.  ``fence`` only grows."""

    unit: str
    content: str
    hash: str
    launched: bool
    fence: int
    run: int = 0  # counts the starts that operators asked for, beyond the first
    keeps_running: bool = False  # while the machine holds no lease
    withdraws: bool = False  # it leaves the traffic now, and the next placement stops it
    is_done: bool = False  # this run has completed, perhaps before a reboot
    writes: tuple[str, ...] = ()  # the storage that the scheduler has given it
    revision: int = 0  # of the record, if it has storage: a later one may have taken that away
    mounts: tuple[tuple[str, str], ...] = ()  # its replicated volumes, each with its name in the storage
    follows_storage: bool = False  # it outlasts the lease for as long as those accept its writes
    host_name: str = ""  # of its containers, if that is not the generated one
    side: int = 0
    trial: float | None = None  # while this run is on trial: the seconds for which it must stay ready
    served: Served | None = None  # what its predecessor has served, until this run is ready
    is_superseded: bool = False  # a newer version has started, so this one must not start again
    insight: Insight | None = None

    @property
    def local_name(self) -> str:
        """The name of the unit's side that carries this placement out."""
        return name_on_side(self.unit, self.side)

    @property
    def start(self) -> tuple[str, int, int]:
        """Identifies a start of the unit: its content, fence and run."""
        return self.hash, self.fence, self.run


@dataclass(frozen=True, slots=True)
class Here:
    """What units need to know about their machine."""

    id: str
    name: str
    host: str  # the address it is announced with
    boot_id: str
    endpoint: str  # the URL of the machine's HTTP API
    container_endpoint: str = ""  # the URL for containers, if it differs
    specifiers: MachineSpecifiers | None = None  # None: nothing but its id, name and boot id is known
    enters_containers: bool = False  # whether the host can listen inside their network namespaces


@dataclass(frozen=True, slots=True)
class Started:
    """Tell the machine: this supervisor (re)started, and needs its placement and the state of the lease."""

    unit: str


@dataclass(frozen=True, slots=True)
class Assign:
    """Tell: the placement is now this; None: leave this machine."""

    placement: Placement | None


@dataclass(frozen=True, slots=True)
class MayStart:
    """Ask the machine: may this unit run here now?  True once that, and the digest of its token, is in the store."""

    unit: str
    fence: int
    token_hash: str


@dataclass(frozen=True, slots=True)
class ReadSpecifiers:
    """Ask the machine: what specifiers in unit files stand for on it."""


@dataclass(frozen=True, slots=True)
class ReadPiece:
    """Ask the machine: a piece of the archive of a shipped file; None if it does not exist."""

    version: str
    number: int


@dataclass(frozen=True, slots=True)
class IsOutdated:
    """Ask the machine: whether a deployment of this application has yet to update or destroy a unit."""

    application: str
    unit: str


@dataclass(frozen=True, slots=True)
class ReadSecrets:
    """Ask the machine: secrets by name; the answer leaves out those that do not exist."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Report:
    """Tell the machine: the state of a unit."""

    state: StateRecord


@dataclass(frozen=True, slots=True)
class AwaitPaused:
    """Ask the machine: if routes pause for this unit's move, answer once their requests in flight have ended."""

    endpoint: EndpointRecord


@dataclass(frozen=True, slots=True)
class AwaitWithdrawn:
    """Ask the machine: answer once the store has this withdrawal; after ``seconds``, with what is missing."""

    endpoint: EndpointRecord
    seconds: float


@dataclass(frozen=True, slots=True)
class WithdrawsInPod:
    """Tell the machine: a unit of a pod waits for its requests, for at most ``seconds``."""

    pod: str
    unit: str
    seconds: float


@dataclass(frozen=True, slots=True)
class AwaitPod:
    """Ask the machine: answer once no other unit of the pod waits for its requests either."""

    pod: str
    unit: str


@dataclass(frozen=True, slots=True)
class AwaitConfirmed:
    """Ask the machine: answer once the ingresses have confirmed a stored withdrawal; as :class:`AwaitWithdrawn`."""

    endpoint: EndpointRecord
    seconds: float


@dataclass(frozen=True, slots=True)
class Gone:
    """Tell the machine: the unit has been removed from this machine."""

    unit: str


@dataclass(frozen=True, slots=True)
class LeaseState:
    """Tell: whether the machine holds its lease (a unit starts only then)."""

    held: bool


@dataclass(frozen=True, slots=True)
class Enter:
    """Ask: run a command inside the unit for an operator; answers the session's name."""

    argv: tuple[str, ...]
    size: tuple[int, int] | None  # rows and columns of a terminal; None: pipes
    request: Execute | Channel | None = None


@dataclass(frozen=True, slots=True)
class Exchange:
    """Ask: send input to a session's command, and fetch its output since the last time.

    Answers True if ``wait`` is None, else ``{output: [[stream, bytes]], code, error}`` as soon
    as there is output, or after ``wait`` seconds; ``code`` is None until the command ended.
    """

    session: str
    data: bytes
    is_over: bool  # no more input comes
    size: tuple[int, int] | None  # of the terminal, if it changed
    wait: float | None
    closes: bool = False  # the client leaves


@dataclass(frozen=True, slots=True)
class EngineDown:
    """Tell a supervisor whose unit must leave: the container engine does not answer, so it cannot confirm the end."""


@dataclass(frozen=True, slots=True)
class Halt:
    """Ask a supervisor, repeatedly, to stop its unit until the machine has booted again.  Answer: whether it has."""


@dataclass(frozen=True, slots=True)
class SetGrace:
    """Ask: if this run is stopping, or begins to ``within`` seconds, kill it ``seconds`` later."""

    seconds: float
    within: float


@dataclass(frozen=True, slots=True)
class DiscardContainer:
    """Tell: remove the container that the stopped unit keeps."""


@dataclass(frozen=True, slots=True)
class Reload:
    """Tell: run ExecReload."""
