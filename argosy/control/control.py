"""The control actor: executes the commands that operators send to a host.

It identifies the caller, checks the caller's role, and keeps the audit log.  Each command has
its own handler (``argosy/control/table.py``); nothing here decides where a unit runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache, partial
from inspect import isawaitable
from typing import Any

from actors.agent.errors import UnknownAgent
from actors.agent.own_keys import is_known
from actors.blobs.admission import Admission
from actors.blobs.kinds import find_kind
from actors.operator.arguments import Arguments
from actors.operator.command import Command
from actors.operator.verb import unknown_verb
from actors.operator.verbs import blob
from actors.ports import Ports
from actors.replica.messages import NO_LEADER, LeaderChanged, ReplicaError
from actors.replica.state import Replica
from actors.store_client import StoreClient
from argosy_core.rules.output import resolved_in
from argosy_core.rules.unitfile import names, syntax
from kernel.actor import handles
from kernel.errors import BadRequest
from transport.router import FromAgent, FromClient, Router

from . import access, rights
from .access import EtcdRequest, FromToken, FromUser, OnBehalf, Principal
from .audit import AuditLog, Logged
from .call import Authority, Call, Definition, HostInfo, Right, plain
from .changes.admission import in_turn
from .clone_guard import with_clones
from .fleet_mirror import MIRRORED, FleetMirror
from .handlers.app.service_index import ServiceIndex
from .hold import HELD_VERBS, refuse_while_held
from .output_rights import may_read_output
from .seen import SEEN, Seen, split
from .unknown_arguments import refuse_unknown
from .write_rights import authorize

type Commands = Mapping[str, Definition[Any]]
#: The verbs that an agent may send to the control actor of another machine.
AGENTS_VERBS = (
    "authority",
    "certificate.renew",
    "certificate.server",
    "cluster.metrics-targets",
    "host.chunks",
    "host.self-test",
    "image.unused",
    blob.READ_HERE.name,
)
#: The verbs that a client without a certificate may send.
GUESTS_VERBS = ("authority", "join")
#: The groups of commands that answer from the mirrors.
MIRRORED_VERBS = ("unit.", "machine.", "volume.", "app.", "image.")
#: Rows of an answer that are converted in one turn.
TURN_ROWS = 2_000


class Control(StoreClient):
    """Authenticates, authorizes and audits each :class:`Command`, and runs its handler."""

    def __init__(
        self,
        machine: str,
        cluster: str,
        ports: Ports,
        raft_ref: Any,
        router: Router,
        authority: Authority | None,
        version: str,
        commands: Commands,
    ) -> None:
        super().__init__(raft_ref)
        self.host = HostInfo(machine, cluster, version, ports, router, authority)
        self.fleet = FleetMirror(self, machine, ports.clock)
        self._commands = commands
        self._audit = AuditLog(self, machine)
        self._admission = Admission(self, ports.net)

    def on_start(self) -> None:
        """Mirror the records that commands read."""
        for prefix in MIRRORED:
            self.fleet.follow(prefix)
        self.fleet.index(ServiceIndex)
        self.fleet.set_leader("")
        self.system.subscribe(LeaderChanged, self.actor_ref, replay=True)

    @handles(LeaderChanged)
    def _on_leader(self, message: LeaderChanged) -> None:
        self.fleet.set_leader(message.leader)

    # -- callers ----------------------------------------------------------------------------

    @handles(FromClient)
    async def _from_client(self, message: FromClient) -> Any:
        command = message.message
        if not isinstance(command, Command):
            raise BadRequest("a client sends commands only")
        if message.client.startswith("guest"):
            if command.verb not in GUESTS_VERBS:
                raise BadRequest(f"a client without a certificate may join, not {command.verb!r}")
            if SEEN in command.args:  # Nobody has checked its token yet.
                raise BadRequest(f"a client without a certificate cannot send {SEEN}")
            return await self._execute(access.of_guest(message.identity, command), command)
        identity = message.identity
        is_secure = self.host.authority is not None
        who = await self._identify(lambda find, now: access.of_client(identity, is_secure, find, now))
        return await self._execute(who, command)

    @handles(FromToken)
    async def _from_token(self, message: FromToken) -> Any:
        who = await self._identify(lambda find, now: access.of_token(message, find, now))
        return await self._execute(who, message.command)

    @handles(FromUser)
    async def _from_user(self, message: FromUser) -> Any:
        return await self._execute(access.of_user(message, self._name()), message.command)

    @handles(OnBehalf)
    async def _on_behalf(self, message: OnBehalf) -> Any:
        who = await self._identify(lambda find, now: access.of_sponsor(message, self._name(), find, now))
        return await self._execute_quoting(who, message.command)  # The actor may store what it is told.

    @handles(FromAgent)
    async def _from_agent(self, message: FromAgent) -> Any:
        command = message.message
        if not isinstance(command, Command) or command.verb not in AGENTS_VERBS:
            raise BadRequest(f"an agent asks another machine for {', '.join(AGENTS_VERBS)} only")
        if not self.knows_agent(message.agent):
            raise UnknownAgent(f"machine {message.agent} is not an agent of this cluster")
        if command.verb != blob.READ_HERE.name:
            return await self._on_command(command)
        kind = find_kind(command.args.get("kind"))
        kind.check_agent()
        await self._admission.enter(kind.timeout_s)
        try:
            return await self._on_command(command)
        finally:
            self._admission.leave()

    @handles(EtcdRequest)
    def _on_etcd_request(self, message: EtcdRequest) -> None:
        self._audit.note(message, self._name(), self.fleet.wall())

    def knows_agent(self, agent: str) -> bool:
        """Whether a machine is an agent of this cluster, and was not removed."""
        return is_known(self.raft_ref, agent)

    def _name(self) -> str:
        return self.fleet.machine_name(self.host.machine)

    async def _identify(self, who: Callable[[access.Find, float], Principal]) -> Principal:
        """The caller; raises ``UnknownCaller``.

        This host's copy of the store also answers without a quorum.  Access may have been granted
        a moment ago, so a refusal is confirmed by a linearizable read.
        """
        replica: Replica | None = self.raft_ref.view
        now = self.fleet.wall()
        if replica is None:
            raise ReplicaError(NO_LEADER, "this host is still reading its copy of the store; try again")
        try:
            return who(access.granted_in(replica.store), now)
        except access.UnknownCaller as refusal:
            try:
                return await Call(self, self.host, self.fleet).read(lambda store: who(access.granted_in(store), now))
            except ReplicaError as error:
                raise ReplicaError(error.code, f"{refusal}; the cluster cannot confirm that: {error}") from None

    # -- commands ---------------------------------------------------------------------------

    async def _execute(self, who: Principal, command: Command) -> Any:
        """Execute a client's command.  Its answer or error has only that output of applications which it may read."""

        def may_read(source: str, application: str) -> bool:
            subject = application or self._read(command)[1].named_application()
            return may_read_output(self.fleet, who.access, source, subject)

        try:
            answer = await self._execute_quoting(who, command)
        except Exception as error:
            error.args = tuple(resolved_in(part, may_read) if isinstance(part, str) else part for part in error.args)
            raise
        return resolved_in(answer, cache(may_read))

    async def _execute_quoting(self, who: Principal, command: Command) -> Any:
        """Execute a command, and record it in the audit log if the caller's role forbids it."""
        try:
            return await self._check_and_run(who, command)
        except rights.Forbidden:
            self._audit.forbidden(who, command, self._name(), self.fleet.wall())
            raise

    async def _check_and_run(self, who: Principal, command: Command) -> Any:
        """Check the caller's role, execute the command, and log it if it changes something."""
        command, seen = split(command)
        definition, arguments = self._read(command)
        await self._wait_for_mirrors(command)
        right = definition.required(arguments)
        granted = with_clones(who.access, self.fleet)
        with _names_checked():
            rights.check(granted, command.verb, right, arguments, self.fleet.stored_units, self.fleet.states_of)
        if definition.logs(arguments):  # It changes something.
            refuse_unknown(command, definition.arguments, self.host.version)
        if command.verb in HELD_VERBS:
            await refuse_while_held(Call(self, self.host, self.fleet))
        if not definition.logs(arguments) or self._audit.covers(who, command, self.fleet.wall()):
            return await self._run(await self._call_of(who, None, seen), definition, arguments)
        logged = self._audit.begin(who, command, self._name(), self.fleet.wall())
        try:
            answer = await self._run(await self._call_of(who, logged, seen), definition, arguments)
        except Exception as error:
            self._audit.refused(logged, error)
            raise
        self._audit.succeeded(who, command, self.fleet.wall())
        return answer

    async def _call_of(self, who: Principal, logged: Logged | None, seen: list[Seen]) -> Call:
        """Return the context of a client's command, or raise ``Failed`` if what its user has seen has changed."""
        call = Call(self, self.host, self.fleet, who, logged, authorize)
        if seen:
            await self._require_unchanged(who, seen)
            # A transaction guards what its handler has read, so a comparison between the two leaves no gap.
            # Only the views of administrators may ask a repository or a provider, which is too slow to repeat.
            quick = [one for one in seen if self._commands[one.verb].right in (Right.LOOK, Right.READ)]
            call.before_change = partial(self._require_unchanged, who, quick)
        return call

    async def _require_unchanged(self, who: Principal, seen: list[Seen]) -> None:
        await Call(self, self.host, self.fleet).read(lambda store: None)
        await self.events_taken()  # The views answer from the mirrors.
        for one in seen:
            one.require(await self._execute(who, one.view))

    @handles(Command)
    async def _on_command(self, command: Command) -> Any:
        """Execute a command from another host, or from a local actor."""
        definition, arguments = self._read(command)
        await self._wait_for_mirrors(command)
        return await self._run(Call(self, self.host, self.fleet), definition, arguments)

    async def _wait_for_mirrors(self, command: Command) -> None:
        if command.verb.startswith(MIRRORED_VERBS):
            await self.fleet.wait_until_ready()

    def _read(self, command: Command) -> tuple[Definition[Any], Arguments]:
        definition = self._commands.get(command.verb)
        if definition is None:
            raise unknown_verb(command.verb, self.host.version)
        return definition, definition.read(command)

    async def _run(self, call: Call, definition: Definition[Any], arguments: Arguments) -> Any:
        logged = call.logged
        with _names_checked():
            answer = definition.run(call, arguments)
            if isawaitable(answer):
                answer = await in_turn(call, answer, partial(definition.run, call, arguments))
                if logged is not None and not logged.is_stored:
                    await self._audit.store(logged)
            elif logged is not None:  # this actor may be about to be killed: the answer does not wait
                self.start_task(self._audit.store(logged))
        return await self._plain_rows(answer) if type(answer) is list and len(answer) > TURN_ROWS else plain(answer)

    async def _plain_rows(self, rows: list[Any]) -> list[Any]:
        """Convert a long list in short turns."""
        converted: list[Any] = []
        for start in range(0, len(rows), TURN_ROWS):
            converted += plain(rows[start : start + TURN_ROWS])
            await self.sleep(0)
        return converted


@contextmanager
def _names_checked() -> Iterator[None]:
    """Report an invalid unit name or unit file as a bad request."""
    try:
        yield
    except (syntax.UnitFileError, names.NameError_) as error:
        raise BadRequest(str(error)) from None
