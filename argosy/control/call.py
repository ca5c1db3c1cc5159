"""How a command is executed: its handler, the handler's arguments, and the context in which it runs.

A handler reads from top to bottom::

    async def forget(call: Call, args: MachineArguments) -> bool:
        machine = call.fleet.find_machine(args.machine)
        return bool(await call.transaction([], [commands.delete(key_of(ORDERS, machine))]))

It may run on any host; ``argosy/control/table.py`` lists all of them.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Protocol

import msgspec

from actors.operator.arguments import Arguments
from actors.operator.command import Command
from actors.pace import Pace
from actors.ports import Ports
from actors.replica.messages import NO_LEADER, TIMED_OUT, Propose, Query, ReplicaError, ReplicaStatus, Status
from actors.replica.state import Replica
from actors.store_client import StoreClient
from argosy_core.rules.apps.rehearsals.records import Sponsor
from argosy_core.rules.records import Access, Role
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Store
from kernel.errors import BadRequest, Missing
from kernel.ports.backups import ListingProgress
from kernel.question import AskTimeout
from kernel.task import Wait
from transport.router import Router

from .access import ADMINISTRATOR, Forbidden, Principal
from .audit import Logged
from .clone_guard import guard, with_clones
from .fleet_mirror import FleetMirror

#: Seconds before a read is repeated that no quorum has confirmed.
_REPEAT_READ_S = 0.2


class Authority(Protocol):
    """The cluster's certificate authority, as far as this host has it."""

    @property
    def certificates(self) -> bytes:
        """The certificates of the authorities that this cluster trusts, in PEM."""

    @property
    def keys(self) -> bytes:
        """The keys of the authorities for which this host may sign; empty on a machine without a vote."""

    @property
    def can_sign(self) -> bool:
        """Whether this host has a key."""

    def ends(self) -> dict[str, float]:
        """When this host's ``certificate`` and the last ``authority`` expire, in Unix time."""

    def sign(self, request: bytes, name: str, role: str) -> bytes:
        """Issue a certificate for a signing request."""

    def sign_server(self, request: bytes, hosts: list[str]) -> bytes:
        """Issue a certificate for a server with these addresses and names."""

    def holder(self, certificate: bytes, request: bytes) -> tuple[str, str]:
        """(name, role) in a certificate that is valid and whose key signed the request."""


@dataclass(slots=True)
class HostInfo:
    """The host that executes a command."""

    machine: str  # its id
    cluster: str
    version: str
    ports: Ports
    router: Router
    authority: Authority | None  # None in a cluster without TLS
    snapshots: dict[str, list[bytes]] = field(default_factory=dict)  # saved for operators who fetch them
    copied_clones: set[str] = field(default_factory=set)  # the ids of those that it is copying now
    listings: dict[Call, ListingProgress] = field(default_factory=dict)  # of the commands that wait for a repository
    running_probes: set[str] = field(default_factory=set)


class Call:
    """The context of one command that is being executed."""

    def __init__(
        self,
        actor: StoreClient,
        host: HostInfo,
        fleet: FleetMirror,
        who: Principal | None = None,
        logged: Logged | None = None,
        authorize: Callable[[Call, commands.Command], Awaitable[commands.Command]] | None = None,
    ) -> None:
        self.actor = actor  # runs the command, and provides its timers and messages
        self.host = host
        self.fleet = fleet
        self._who = who  # None: another host
        self.logged = logged  # None: the command is not logged, or is a part of one that is
        self._authorize = authorize  # without it, only administrators and hosts change the store
        self._reads_deadline = -math.inf
        #: It is awaited before each attempt at the command's first change, and may refuse that.
        self.before_change: Callable[[], Awaitable[None]] | None = None

    @property
    def keeps_rights(self) -> bool:
        """Whether the caller may change what units run, but not as whom, where and with what."""
        return self._who is not None and self._who.access.role is not Role.ADMINISTRATOR

    @property
    def is_administrator(self) -> bool:
        """Whether a client with that role has sent the command; the open web page is none."""
        return self._who is not None and self._who.access.role is Role.ADMINISTRATOR

    @property
    def is_local(self) -> bool:
        """Whether root or the host's own user has sent the command, through this host's Unix socket."""
        return self._who is not None and self._who.proof == "user"

    @property
    def caller(self) -> str:
        """The name of who sent the command."""
        return self._who.name if self._who is not None else "a host"

    @property
    def access(self) -> Access:
        """The caller's role, and an operator's units."""
        return with_clones(self._who.access, self.fleet) if self._who is not None else ADMINISTRATOR

    @property
    def access_ends(self) -> float | None:
        """The Unix time at which the caller's role expires, if it does."""
        return self._who.access.ends if self._who is not None and math.isfinite(self._who.access.ends) else None

    @property
    def applications(self) -> tuple[str, ...]:
        """The applications of a caller who is an operator."""
        return self.access.applications

    @property
    def sponsor(self) -> Sponsor:
        """The caller, for work that the cluster does later on their behalf."""
        needs_grant = self._who is not None and self._who.proof not in ("user", "no TLS")
        return Sponsor(self.caller, not self.keeps_rights, needs_grant)

    def wall(self) -> float:
        """The Unix time."""
        return self.fleet.wall()

    def supervisor(self, unit: str) -> Any:
        """The actor that supervises a unit on this machine."""
        ref = self.actor.system.find(f"units/{unit}")
        if ref is None:
            raise Missing(f"{unit} is not on {self.fleet.machine_name(self.host.machine)}")
        return ref

    # -- the store ------------------------------------------------------------------------------

    async def read[T](self, function: Callable[[Store], T], linearizable: bool = True) -> T:
        """What ``function`` returns for the store as it is now; not linearizable: as this host knows it."""
        while True:
            try:
                answer: T = await self.ask(self.actor.raft_ref, Query(function, linearizable))
                return answer
            except (ReplicaError, AskTimeout) as error:
                is_transient = isinstance(error, AskTimeout) or error.code == NO_LEADER
                if not is_transient or self.actor.now() >= self._reads_deadline:
                    raise
            await self.actor.sleep(_REPEAT_READ_S)

    async def read_last_known[T](self, function: Callable[[Store], T]) -> T:
        """Like :meth:`read` without a quorum, but also on a host that has not reached a leader since its start."""
        replica: Replica | None = self.actor.raft_ref.view
        if replica is None or not replica.is_up:
            raise ReplicaError(NO_LEADER, "this host is still reading its copy of the store; try again")
        replica.check_quarantine()
        return function(replica.store)

    def repeat_reads_until(self, deadline: float) -> None:
        """Repeat this command's further reads until ``deadline`` if no quorum confirms them in time.

        A command calls this once it has recorded its change and only waits for the cluster to carry it out.  That work
        continues through a stall or an election, so one slow read must not report it as failed.
        """
        self._reads_deadline = deadline

    async def until[T](self, condition: Callable[[], T | None], seconds: float) -> T | None:
        """As :meth:`FleetMirror.until`, but None when the time is up: the reason may take several turns to find."""
        try:
            value: T = await self.fleet.until(condition, seconds, str)
        except ReplicaError as error:
            if error.code != TIMED_OUT:
                raise
            return None
        return value

    async def change(self, command: list[Any]) -> Any:
        """Commit a store command and return its result; the audit entry is written in the same transaction.

        Handlers change the store only through this method, which authorizes what they write.
        """
        command = await self.authorized(commands.Command(command))
        if self.before_change is not None:
            await self.before_change()
        logged = self.logged if self.logged is not None and not self.logged.is_stored else None
        joined = logged.joined(command) if logged is not None else None
        result = await self.ask(self.actor.raft_ref, Propose(joined or command))
        if logged is not None and joined is not None:
            logged.is_stored = result["succeeded"]
        if commands.name_of(command) != commands.TXN or result["succeeded"]:
            self.before_change = None
        return result

    async def authorized(self, command: commands.Command) -> commands.Command:
        """Return a store command as this caller may propose it; raises :class:`Forbidden`."""
        if self.keeps_rights:
            if self._authorize is None:
                raise Forbidden("only administrators can change the store")
            command = await self._authorize(self, command)
        return await guard(self.fleet, Pace(self.actor), command)

    async def transaction(self, guards: Sequence[Compare], steps: Sequence[Operation]) -> int:
        """Commit all steps if all guards hold: the revision, or 0 if one does not."""
        result = await self.change(commands.txn(guards, steps))
        return int(result["revision"]) if result["succeeded"] else 0

    async def status(self) -> ReplicaStatus:
        """The cluster as this host's Raft peer sees it."""
        status: ReplicaStatus = await self.ask(self.actor.raft_ref, Status())
        return status

    # -- others ---------------------------------------------------------------------------------

    def ask(self, ref: Any, message: Any, timeout: float = 6.0) -> Wait[Any]:
        """Ask an actor; raises its error, or ``AskTimeout``."""
        return self.actor.ask(ref, message, timeout)

    def on(self, machine: str, command: Command, timeout: float = 6.0) -> Wait[Any]:
        """Execute a command on the machine with this id; the answer is plain data."""
        return self.ask(self._control(machine), command, timeout)

    def on_all(self, requests: Sequence[tuple[str, Command]], timeout: float = 6.0) -> Wait[list[Any]]:
        """Execute several (machine, command) concurrently; an exception stands for a missing answer."""
        questions = [(self._control(machine), command) for machine, command in requests]
        return self.actor.ask_all(questions, timeout)

    def _control(self, machine: str) -> Any:
        here = machine == self.host.machine
        return self.actor.actor_ref if here else self.host.router.ref(machine, "control")


class Right(Enum):
    """What a command requires."""

    LOOK = "any role: it shows what the web page shows to everybody"
    READ = "a reader, or an operator of the units that it names"
    OPERATE = "an operator of the units that it names"
    ENTER = "an operator of the units that it names, which do not run as root"
    ADMINISTER = "an administrator"


@dataclass(frozen=True, slots=True)
class Definition[A: Arguments]:
    """How a command is executed, and who may send it."""

    right: Right
    #: A coroutine is answered once the audit entry is stored; a plain value at once.
    run: Callable[[Call, A], Any]
    arguments: type[A]
    #: Whether a command with these arguments only shows something, which any role may do.
    only_shows: Callable[[A], bool] | None = None
    #: False: it changes nothing, or is a part of another command that is logged.
    is_logged: bool = True

    def read(self, command: Command) -> A:
        """The arguments of a command; raises :class:`BadRequest`."""
        given = {name: value for name, value in command.args.items() if value is not None}
        try:
            return msgspec.convert(given, self.arguments, builtin_types=(bytes,))
        except msgspec.ValidationError as error:
            raise BadRequest(f"{command.verb}: an argument is missing or of a wrong type: {error}") from None

    def required(self, arguments: A) -> Right:
        """The right that a command with these arguments requires."""
        return Right.LOOK if self.only_shows is not None and self.only_shows(arguments) else self.right

    def logs(self, arguments: A) -> bool:
        """Whether a command with these arguments belongs in the audit log."""
        return self.is_logged and self.required(arguments) not in (Right.LOOK, Right.READ)


def plain(value: Any) -> Any:
    """Convert records to the dictionaries that clients get."""
    return msgspec.to_builtins(value, builtin_types=(bytes,))
