"""The command line's connection to a cluster: context, endpoints, errors and exit statuses."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NoReturn
lazy from http import HTTPStatus

from msgspec import Struct

from actors.operator.command import Command
from kernel.errors import Exit, Failed, outcome_of
from transport.client import (
    CONNECT_S_MAX,
    Client,
    ClientTimeout,
    Credentials,
    Inquiry,
    Request,
    UnansweredError,
    UnreachableError,
)
from transport.context import Context, ContextError
from transport.errors import RemoteError
from transport.tls import Identity
lazy from actors.operator.verb import Query
lazy from actors.operator.verbs import cluster as cluster_verbs
lazy from argosy.control.first_versions import MACHINE_VERSIONS, MachineVersion, needs_of, why_off
lazy from argosy.control.seen import Seen, confirmed
lazy from argosy_core.rules.version import RESUMES_WAITS
lazy from transport import local
lazy from transport.ssh_tunnel import Tunnel

lazy from . import resuming
lazy from .context_expiry import why_unusable
lazy from .context_renewal import refresh
lazy from .failover import can_serve, only_reads
lazy from .output.listing_progress import watching
lazy from .output.terminal import terminal_of
lazy from .starting_host import await_host
lazy from .window import refuse_old_host

FAILED, USAGE, UNREACHABLE, TIMED_OUT = Exit
#: Seconds of a command's timeout that are reserved to find out why there was no answer.
STATUS_S = 1.0
#: Seconds in which a host answers a command that waits for nothing.
_PROMPT_S = 0.2
#: Seconds before a command is repeated that a host could not begin.
_REPEAT_S = 0.3
#: The verbs that may list a repository.  They are named here, because importing them would slow every command down.
_LISTING_VERBS = """
    app.backup app.backups app.clone app.data-rollback app.plan-data-rollback app.plan-restore app.plan-takeover
    app.restore cluster.backup cluster.backups cluster.plan-settings cluster.plan-takeover cluster.rebuild-list
    volume.backups volume.init-repository volume.open-dump volume.plan-restore volume.read-dump volume.restore
    secret.set volume.open-files
""".split()


def default_context() -> Path:
    """The default path of the user's context file."""
    base = os.environ.get("XDG_CONFIG_HOME") or os.path.join(os.path.expanduser("~"), ".config")
    return Path(base) / "argosy" / "context.toml"


def _is_context_name(text: str) -> bool:
    """Return whether a value of ``--context`` may be the name of a stored context, because it is no file's path."""
    return bool(text) and "/" not in text and "." not in text and not os.path.isfile(text)


def _stored_context(name: str) -> Path:
    return default_context().with_name(f"{name}.toml")


def _about_stored_contexts(name: str) -> str:
    stored = _stored_context(name)
    names = ", ".join(sorted(path.stem for path in stored.parent.glob("*.toml") if path != default_context()))
    return f"there is neither such a file nor {stored}" + (f"; the stored contexts are {names}" if names else "")


def _own_host() -> str:
    """The endpoint of this machine's host."""
    return f"unix://{local.MACHINE_SOCKET}" if local.MACHINE_SOCKET.exists() else "127.0.0.1:7001"


def _about_context(path: Path, exists: bool) -> str:
    """Say which context file a failed connection has used or lacked, and how to choose another."""
    if not exists:
        return f"there is no context file {path}; name one with --context or ARGOSY_CONTEXT"
    folder = path.resolve().parent
    origin = f", which 'argosy up' wrote for the cluster in {folder}" if os.path.exists(folder / "cluster.json") else ""
    socket = local.MACHINE_SOCKET
    own = f", or this machine's host with --endpoint unix://{socket}" if socket.exists() else ""
    return f"the context file is {path}{origin}; choose another with --context or ARGOSY_CONTEXT{own}"


def with_context(error: Exception) -> str:
    """Return the text of a connection's error, with what its session has noted about the context file."""
    return "; ".join((str(error), *getattr(error, "__notes__", ())))


class ExpiredContext(UnreachableError):
    """No host accepts the certificate in the context file, because it is not valid at this time."""


class _ContextClient(Client):
    """A host drops the connection of an expired certificate without a reason, so this client looks at its own."""

    def __init__(self, endpoints: list[str], context: Context) -> None:
        super().__init__(endpoints, context.identity or Credentials(), is_ready=can_serve, tunnels=context.tunnels)
        self._file = context

    def _connect(self, deadline: float) -> None:
        try:
            super()._connect(deadline)
        except UnreachableError:
            if why := why_unusable(self._file):
                raise ExpiredContext(why) from None
            raise


def _client_for(endpoints: list[str], context: Context | None) -> Client | local.LocalClient:
    scheme, _, path = endpoints[0].partition("://")
    if scheme == "unix":
        return local.LocalClient(Path(path))
    if context is None or context.identity is None:
        return Client(endpoints, Credentials(), is_ready=can_serve, tunnels=context.tunnels if context else None)
    return _ContextClient(endpoints, context)


def warn(text: str) -> None:
    """Print a message on standard error."""
    print(f"argosy: {text}", file=sys.stderr, flush=True)


def die(text: str, status: int) -> NoReturn:
    """Print a message on standard error, and exit."""
    warn(text)
    raise SystemExit(status)


def is_transient(error: Exception) -> bool:
    """Return whether an error may pass by itself, as after an election, a slow read or the restart of a host."""
    if not isinstance(error, RemoteError):
        return not isinstance(error, ExpiredContext)
    return error.code in ("overloaded", "not_found") or outcome_of(error).http == HTTPStatus.SERVICE_UNAVAILABLE


class Reply[Answer](Struct, frozen=True):
    """An answer with its type, and as the host has sent it."""

    value: Answer
    #: This is for ``--json``.  It has the keys that only a newer host knows, and no defaults for those that an older
    #: host lacks.
    plain: Any


@dataclass(slots=True)
class ClientSession:
    """The connection of one run of the command line."""

    context: str = ""
    endpoint: str = ""
    timeout: float = 60.0
    _client: Client | local.LocalClient | None = None
    _stale: Context | None = None  # until the first answer: then it is brought up to date
    endpoints: list[str] = field(default_factory=list)
    #: whether a command is repeated until its timeout while hosts answer that no quorum has confirmed their read
    waits_for_quorum: bool = False
    _window: int = 1
    #: whether a host that is too old for this client gets no commands
    checks_version: bool = True
    _is_local_checked: bool = False
    _will_refresh: bool = False  # Callers of ``try_ask`` alone, such as the Python package, never do.
    _has_answer: bool = False
    _expected: list[Request] = field(default_factory=list)
    _waited_s: float = 0.0  # for answers
    #: By verb, what a person has agreed to for its next command; see ``argosy/cli/confirmation.py``.
    agreed: dict[str, Seen] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if _is_context_name(self.context) and os.path.isfile(stored := _stored_context(self.context)):
            self.context = str(stored)

    def client(self) -> Client | local.LocalClient:
        """The client, which is created on first use."""
        if self._client is None:
            self._await_own_host()
            self.endpoints, context = self._where()
            self._client = _client_for(self.endpoints, context)
            if self.checks_version and isinstance(self._client, Client):
                self._client.check_version = refuse_old_host
            self._stale = context if context is not None and context.identity is not None else None
        return self._client

    def _await_own_host(self) -> None:
        """Wait for a host on this machine that is still starting, if the commands are meant for it."""
        has_context = self.context or default_context().exists()
        if self.endpoint.startswith("unix://") or not (self.endpoint or has_context):
            await_host(Path(self.endpoint.removeprefix("unix://") or local.MACHINE_SOCKET), self.timeout)

    def identity(self) -> Identity | None:
        """The certificates in the context file, if there is one."""
        context = self._where()[1]
        return context.identity if context is not None else None

    def reached_at(self) -> dict[str, str]:
        """By the addresses of hosts behind NAT, those that the context file has for them."""
        context = self._where()[1]
        return context.reached_at if context is not None else {}

    def ssh(self) -> dict[str, Tunnel]:
        """By the addresses that hosts advertise, the ways through ssh that the context file has for them."""
        context = self._where()[1]
        return context.ssh if context is not None else {}

    def connector(self) -> Callable[[str], Client | local.LocalClient]:
        """A function that makes a client for one endpoint, with the context as it is now."""
        context = self._where()[1]
        return lambda endpoint: _client_for([endpoint], context)

    def reload(self) -> None:
        """Read the context file again before the next command."""
        self.close()
        self._client = None

    def learn_voters(self) -> None:
        """Put the current voters into the context file, and use them from the next command on."""
        self.reload()
        self.client()
        self._refresh()
        self.reload()

    def twin(self) -> ClientSession:
        """A session with the same settings and a connection of its own."""
        return ClientSession(self.context, self.endpoint, self.timeout)

    def close(self) -> None:
        """Drop the connection; the next command opens another."""
        if self._client is not None:
            self._client.close()

    def _where(self) -> tuple[list[str], Context | None]:
        """The endpoints, and the context file if there is one."""
        path = Path(self.context) if self.context else default_context()
        context = None
        if self.context or path.exists():
            try:
                context = Context.load(path)
            except ContextError as error:
                is_unknown = _is_context_name(self.context) and not os.path.exists(path)
                die(f"--context {path}: {_about_stored_contexts(self.context) if is_unknown else error}", USAGE)
        if self.context and not self.endpoint and context == Context(path, (), None):
            die(f"--context {path}: the file is empty; if CI writes it, check that this job gets the secret", USAGE)
        known = list(context.endpoints) if context is not None else []
        endpoints = [e for e in self.endpoint.split(",") if e] or known or [_own_host()]
        if len(endpoints) > 1 and any(endpoint.startswith("unix://") for endpoint in endpoints):
            die("--endpoint: a Unix socket cannot be combined with other endpoints", USAGE)
        return endpoints, context

    @property
    def is_http(self) -> bool:
        """Whether the endpoint is the HTTP API (inside a unit), which serves only keys."""
        return self.endpoint.startswith(("http://", "https://"))

    def check(self, command: Command) -> None:
        """Exit if a command has an argument that a host is too old for, and would ignore."""
        if reason := self._why_too_new(command, raises=False):
            die(reason, FAILED)

    def _why_too_new(self, command: Command, raises: bool) -> str:
        features = needs_of(command)
        return why_off(features, self.machines(raises)) if features else ""

    def machines(self, raises: bool = False) -> list[MachineVersion]:
        """Return the version of each machine.  An error ends the program, unless ``raises`` is set."""
        return self.try_fetch(MACHINE_VERSIONS) if raises else self.fetch(MACHINE_VERSIONS)

    def call(self, command: Command, timeout: float | None = None) -> Any:
        """Execute a command that a verb of ``actors.operator.verbs`` made; on an error, print it and exit."""
        self.check(command)
        if command.verb in self.agreed:
            command = self._as_agreed(command, timeout)
        return self.ask(command.verb, timeout, **command.args)

    def _as_agreed(self, command: Command, timeout: float | None) -> Command:
        try:
            return confirmed(command, [self.agreed.pop(command.verb)], lambda view: self.call(view, timeout))
        except Failed as error:
            die(str(error), FAILED)

    def post(self, command: Command, window: int) -> None:
        """Like :meth:`call`, but up to ``window`` commands are under way at once, and their answers are dropped.

        A later command exits with the error of this one.  The next one that is not posted waits for all of them.
        """
        self._window = window
        try:
            self.call(command)
        finally:
            self._window = 1

    def expect(self, *queries: Query[Any], timeout: float | None = None) -> None:
        """Send these queries with the next command, so that fetching them afterwards costs no round trip.

        Any other command drops their answers, and so does a pause.  They must be harmless if repeated, or not needed.
        """
        self._expected += [Request(query.command, timeout or self.timeout) for query in queries]

    def drop_answers(self) -> None:
        """Forget the answers to expected queries, because the command that they were sent with has outdated them."""
        if isinstance(self._client, Client):
            self._client.drop_answers()

    def fetch_all[Answer](self, queries: Sequence[Query[Answer]], timeout: float | None = None) -> list[Answer]:
        """Like :meth:`fetch` for each query, but in one round trip; see :meth:`expect`."""
        self.expect(*queries[1:], timeout=timeout)
        return [self.fetch(query, timeout) for query in queries]

    def try_call(self, command: Command, timeout: float | None = None) -> Any:
        """Like :meth:`call`, but raises the error."""
        if reason := self._why_too_new(command, raises=True):
            raise RemoteError(Failed.code, reason)
        return self.try_ask(command.verb, timeout, **command.args)

    def fetch[Answer](self, query: Query[Answer], timeout: float | None = None) -> Answer:
        """Like :meth:`call`, but returns the answer with its type."""
        return query.read(self.call(query.command, timeout))

    def fetch_reply[Answer](self, query: Query[Answer], timeout: float | None = None) -> Reply[Answer]:
        """Like :meth:`fetch`, for a command that also prints the answer as JSON."""
        plain = self.call(query.command, timeout)
        return Reply(query.read(plain), plain)

    def try_fetch[Answer](self, query: Query[Answer], timeout: float | None = None) -> Answer:
        """Like :meth:`fetch`, but raises the error."""
        return query.read(self.try_call(query.command, timeout))

    def ask(self, verb: str, timeout: float | None = None, **args: Any) -> Any:
        """Like :meth:`call`, for scripts that name the verb by a string."""
        if self.is_http:
            die(
                f"{self.endpoint} is an HTTP endpoint, which serves only the key-value API; use a transport endpoint "
                "(port 7001 by default)",
                USAGE,
            )
        wait = timeout if timeout is not None else self.timeout
        self._will_refresh = True
        try:
            answer = self._ask_with_quorum(Command(verb, args), wait - min(STATUS_S, wait / 5))
        except RemoteError as error:
            die(str(error), outcome_of(error).exit)
        except ClientTimeout as error:
            if self._lacks_leader(min(STATUS_S, wait / 5)):
                die(
                    "no leader: the cluster has no quorum, or is electing one; 'argosy cluster status' shows why",
                    UNREACHABLE,
                )
            die(str(error), TIMED_OUT)
        except ExpiredContext as error:
            die(str(error), UNREACHABLE)
        except UnreachableError as error:
            if isinstance(error, UnansweredError) and not only_reads(Command(verb, args)):
                die(f"{verb} was sent, but {error}; check its effect before you repeat it", UNREACHABLE)
            die(f"the cluster is not reachable: {with_context(error)}", UNREACHABLE)
        self._has_answer = True
        self._refresh()
        return answer

    def _ask_with_quorum(self, command: Command, seconds: float) -> Any:
        started = time.monotonic()
        left = seconds
        while True:
            try:
                return self.try_ask(command.verb, left, **command.args)
            except UnansweredError as loss:
                return self._resume(command, started + seconds - left, left, loss)
            except RemoteError as error:
                spent = time.monotonic() - started + _REPEAT_S
                if not self.waits_for_quorum or error.code != "no_leader" or spent >= min(seconds, self.timeout):
                    raise
            time.sleep(_REPEAT_S)
            left = seconds - spent

    def _resume(self, command: Command, sent_at: float, seconds: float, loss: UnansweredError) -> Any:
        """Return the answer that a lost host would have given, or raise ``loss`` if no host can take its place.

        The command was sent at the monotonic time ``sent_at``, with a timeout of ``seconds``.
        """
        if not resuming.can_resume(command):
            raise loss
        is_patient = resuming.is_patient(command)
        began = time.monotonic() if is_patient else sent_at
        while self._await_resuming_host(began + min(seconds, self.timeout)):
            ago_s = time.monotonic() - sent_at
            spent_s = 0.0 if is_patient else ago_s
            within = max(STATUS_S, command.args.get("within", self.timeout) - spent_s)
            waiting = resuming.only_waiting(command, ago_s, within)
            try:
                return self.try_call(waiting, max(2 * STATUS_S, seconds - spent_s))
            except UnreachableError:
                began = time.monotonic() if is_patient else sent_at
            except RemoteError as error:
                if error.code != "no_leader":
                    raise
            time.sleep(_REPEAT_S)
        raise loss

    def _await_resuming_host(self, deadline: float) -> bool:
        """Return whether a host answers in time, and none is so old that it would execute a command again."""
        while time.monotonic() < deadline:
            try:
                return not why_off([RESUMES_WAITS], self.machines(raises=True))
            except (RemoteError, ClientTimeout, UnreachableError) as error:
                if not is_transient(error):
                    break
            time.sleep(_REPEAT_S)
        return False

    def _refresh(self) -> None:
        """Update the context file, once per run and only after an answer has shown that the connection works."""
        context = self._stale
        self._stale = None
        if context is not None and isinstance(self._client, Client):
            refresh(self._client, context)

    def expect_last_seen(self) -> None:
        """Send the question of :meth:`last_seen_s` with the next command."""
        self._expected.append(_status_request())
        self._waited_s = 0.0

    def last_seen_s(self) -> float:
        """For how many seconds the host that has answered has known no leader; 0 if it knows one, or does not say."""
        if not self._has_answer:
            return 0.0
        distance_s = self._client.distance_s if isinstance(self._client, Client) else 0.0
        if self._waited_s > _PROMPT_S + distance_s:  # A command may have waited in vain for a leader that is lost now.
            self.drop_answers()
        try:
            status = self.try_ask(cluster_verbs.RAFT_STATUS.name, STATUS_S + distance_s)
        except RemoteError, ClientTimeout, UnreachableError:
            return 0.0
        return float(status.get("last_seen_s", 0.0))

    def _lacks_leader(self, seconds: float) -> bool:
        """Whether the host that did not answer in time says that it knows no leader."""
        try:
            client = self.client()
            distance_s = client.distance_s if isinstance(client, Client) else 0.0
            return not client.ask(cluster_verbs.RAFT_STATUS(), seconds + distance_s)["leader"]
        except RemoteError, ClientTimeout, UnreachableError:
            return False

    def try_ask(self, verb: str, timeout: float | None = None, **args: Any) -> Any:
        """Like :meth:`ask`, but raises the error."""
        wait = timeout if timeout is not None else self.timeout
        deadline = time.monotonic() + min(wait, 10.0)
        while True:
            began = time.monotonic()
            try:
                return self._ask_any(Command(verb, args), wait)
            except RemoteError as error:
                if error.code not in ("not_found",) or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)  # the control actor is being restarted
            except UnreachableError as error:
                self._note_context(error)
                raise
            finally:
                self._waited_s += time.monotonic() - began

    def _note_context(self, error: UnreachableError) -> None:
        """Note the context file for :func:`with_context`, unless ``--endpoint`` alone has made the connection."""
        path = Path(self.context) if self.context else default_context()
        exists = os.path.exists(path)
        if not self.endpoint or (exists and not self.endpoint.startswith("unix://")):
            error.add_note(_about_context(path, exists))

    def _ask_any(self, command: Command, seconds: float) -> Any:
        """Leave an endpoint that fails; a command that only reads is sent once more."""
        client = self.client()
        if self.checks_version and not isinstance(client, Client) and not self._is_local_checked:
            refuse_old_host(client, seconds)  # The Unix socket has no hello.
            self._is_local_checked = True
        expected = self._expected
        self._expected = []
        keeps_voters = expected or command.verb.startswith(("app.", "unit."))
        if keeps_voters and isinstance(client, Client):
            for_refresh = [_status_request()] if self._will_refresh and self._stale is not None else []
            client.expected += [*expected, *for_refresh]
        if self._window > 1 and isinstance(client, Client):
            return client.post(command, seconds, self._window)
        deadline = time.monotonic() + seconds
        try:
            return _send(client, command, seconds)
        except RemoteError as error:
            if error.code == "no_leader" and len(self.endpoints) > 1:
                client.close()
            raise
        except UnansweredError:
            if len(self.endpoints) < 2 or not only_reads(command):
                raise
        return _send(client, command, max(STATUS_S, deadline - time.monotonic()))


def _status_request() -> Request:
    """Return the question about a host's status, for sending it in advance.  Its time includes that of connecting."""
    return Request(cluster_verbs.RAFT_STATUS(), CONNECT_S_MAX + STATUS_S)


def _send(client: Client | local.LocalClient, command: Command, seconds: float) -> object:
    """Send a command.  The timeout leaves out the time in which its host lists a repository, or awaits starts."""
    if command.args.get("awaits_starts"):  # The host ends a wait without progress, so it only has to be alive.
        return client.ask(command, seconds, inquiry=Inquiry(Command("version", {}), lambda answer: True))
    verbs = {command.verb, *(view["verb"] for view in command.args.get("seen", ()))}
    if verbs.isdisjoint(_LISTING_VERBS):
        return client.ask(command, seconds)
    with watching() as inquiry:
        return client.ask(command, seconds, inquiry=inquiry)


def print_json(value: Any) -> None:
    """Print a value as JSON for programs."""
    print(json.dumps(value, indent=2, default=_plain))


def _plain(value: Any) -> Any:
    if isinstance(value, bytes):
        return value.decode("utf-8", "replace")
    raise TypeError(type(value).__name__)


def follow(show: Callable[[], None], again: bool, interval: float = 1.0) -> None:
    """Show once, or repeatedly until Ctrl-C (``--watch``)."""
    terminal = terminal_of(sys.stdout)
    while True:
        if again and terminal is not None:
            terminal.write("\x1b[H\x1b[2J")
        show()
        if not again:
            return
        sys.stdout.flush()
        try:
            time.sleep(interval)
        except KeyboardInterrupt:
            return


def default_dir() -> str:
    """Where a local cluster lives unless ``--dir`` says otherwise."""
    return os.environ.get("ARGOSY_DIR", ".argosy")
