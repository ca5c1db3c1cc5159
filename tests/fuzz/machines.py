"""Sends frames of agents and of guests to the actors of a voter that answer them."""

from __future__ import annotations

import base64
import ssl
from collections.abc import Callable, Coroutine
from functools import cache
from types import SimpleNamespace
from typing import Any

from msgspec.structs import asdict

from actors.agent.messages import AgentPropose, AgentRange, AgentReads, AgentStream, WantedWatch
from actors.agent.server import AgentServer
from actors.operator.command import Command
from actors.replica.messages import KeepAlive, TimeToLive
from actors.store_client import to_json
from argosy.control.control import Control
from argosy.control.table import COMMANDS
from argosy_core.rules.records import (
    AGENTS,
    ALIVE,
    MACHINES,
    ORDERS,
    PLACES,
    SECRETS,
    STATES,
    TOKENS,
    UNITS,
    JoinToken,
    key_of,
)
from argosy_core.store.store import Store
from kernel.actor import Actor, Timer
from kernel.future import Future
from kernel.mailbox import Mailbox, Promise
from kernel.task import Task, Wait
from transport import ca
from transport.codec import FrameError, decode, encode, pack, unpack
from transport.router import ClientIdentity, FromAgent, FromClient
from transport.tls import IdentityError

from .apis import NOW_MS, Peer

#: A value that no agent may read.
HIDDEN = "password-of-two"
#: A lease that no agent may see or revoke.
LEASE_OF_TWO = 2**62 + 12345
UNIT = "[Service]\nExecStart=/bin/true\n[X-Argosy]\nPort=web\nAnnounce=/services/web\n"


def _store() -> Store:
    """Machines ``one`` and ``two``, each with a lease, a unit and a secret."""
    store = Store()
    commands: list[list[Any]] = []
    for number, (name, lease) in enumerate({"one": 1, "two": LEASE_OF_TWO}.items(), 1):
        me, unit = f"a{number}".encode(), f"u{number}.service".encode()
        hidden = HIDDEN if name == "two" else "mine"
        about = {"name": name, "boot_id": "b", "address": "a:1", "endpoint": "", "metadata": {}, "version": "1"}
        file = {"content": f"{UNIT}Secret={name}\n[Service]\nEnvironment=A={hidden}\n"}
        commands += [
            ["lease_grant", lease, 60_000],
            ["put", AGENTS + me, to_json(about), 0],
            ["put", MACHINES + me, to_json(about), 0],
            ["put", ALIVE + me, to_json(about), lease],
            ["put", ORDERS + me, to_json({"metadata": {"why": hidden}}), 0],
            ["put", PLACES + me + b"/" + unit, to_json(file), 0],
            ["put", STATES + me + b"/" + unit, to_json({"active": hidden}), lease],
            ["put", UNITS + unit, to_json({"content": hidden}), 0],
            ["put", key_of(SECRETS, name), hidden.encode(), 0],
            ["put", b"/services/web/" + unit[:-8], b"10.0.0.1", lease],
        ]
    token = JoinToken("0" * 64, "agent")
    commands += [["put", b"/config", b"of an application", 0], ["put", TOKENS + b"t", token.dump(), 0]]
    for command in commands:
        result, _ = store.apply(NOW_MS, command)
        assert not isinstance(result, Exception), result
    return store


class _Settled(Peer):
    """A store that is rebuilt after it was changed."""

    def __init__(self) -> None:
        super().__init__()
        self.renew()

    def renew(self) -> None:
        self.store, self.changes = _store(), 0
        self.untouchable = {
            key: item
            for key, item in self.store.live.items()
            if not key.startswith(
                (MACHINES + b"a1", ALIVE + b"a1", ORDERS + b"a1", STATES + b"a1/", b"/services/web/u1")
            )
        }

    def _answer(self, message: Any) -> Any:
        self.changes += hasattr(message, "command")
        return super()._answer(message)

    def check(self) -> None:
        """Assert that the data of other machines is unchanged."""
        if self.changes:
            store, before = self.store, self.untouchable
            changed = [key for key, item in before.items() if store.live.get(key) != item]
            self.renew()
            assert not changed, f"an agent has changed {changed}"
            assert LEASE_OF_TWO in store.leases, "an agent has ended the lease of another machine"


class _AtOnce:
    """An actor outside an actor system, for which time does not pass."""

    raft_ref: Any

    def after(self, seconds: float, action: Callable[[], None]) -> Any:
        mailbox = Mailbox(Actor, 0)
        mailbox.dispatcher = SimpleNamespace(call_later=lambda *_: None)  # type: ignore[assignment]
        return Timer(mailbox, seconds, action, None)

    def now(self) -> float:
        return 0.0

    def ask_then(self, ref: Any, message: Any, timeout: float, then: Callable[[Any, Any], None]) -> None:
        ref.ask_back(message, then)

    def ask(self, ref: Any, message: Any, timeout: float) -> Wait[Any]:
        return Wait(lambda resume: ref.ask_back(message, resume))


class _AgentServer(_AtOnce, AgentServer):
    pass


class _Control(_AtOnce, Control):
    pass


class _Keys:
    """A fake keyring for secrets that are stored unencrypted."""

    def ask_back(self, message: Any, then: Callable[[Any, Any], None]) -> None:
        then(message.stored, None)


def _outcome(handler: Callable[[Any], Any], message: Any) -> Any:
    """An actor's immediate or deferred answer; only an error with a code may be raised."""
    try:
        value = handler(message)
        if isinstance(value, Coroutine):
            answer: Future[Any] = Future()
            Task(value, reply_to=answer).step()
            if answer.error is not None:
                raise answer.error
            value = answer.value
        if isinstance(value, Promise):
            value, error = value._outcome or (None, None)
            if error is not None:
                raise error
    except Exception as error:
        if not hasattr(error, "code"):
            raise
        return str(error)
    return value


@cache
def _agent_server() -> tuple[_AgentServer, _Settled]:
    peer = _Settled()
    agent_server = _AgentServer(peer, _Keys())
    agent_server._known = SimpleNamespace(items={AGENTS + b"a1": peer.store.live[AGENTS + b"a1"]})
    return agent_server, peer


def agent(data: bytes) -> None:
    """A message of machine ``a1``: it learns and changes nothing that concerns ``a2``."""
    try:
        message = unpack(decode(data))
    except FrameError:
        return
    agent_server, peer = _agent_server()
    agent_server._granted.clear()
    said = repr(_outcome(agent_server._from_agent, FromAgent("a1", message)))
    peer.check()
    assert HIDDEN not in said and str(LEASE_OF_TWO) not in said, f"an agent was told {said}"


def agent_messages() -> list[bytes]:
    """One of each kind."""
    state = {"active": "a", "sub": "s", "health": "", "hash": "", "fence": 1, "asked": 0, "since": 0.0}
    own = STATES + b"a1/u1.service"
    put = ["put", own, to_json(state), 1]
    compare = [PLACES + b"a1/u1.service", "create", ">", 0]
    commands: list[list[Any]] = [
        ["lease_grant", 5, 9000],
        ["lease_revoke", [1]],
        put,
        ["delete", own],
        ["txn", [compare], [put, ["put", b"/services/web/u1", b"1", 1]], [["delete", own]]],
        ["lock", "default", "acquire", {"machine": "one", "reason": "r", "boot_id": "b", "wait": True}],
    ]
    messages = [
        *(AgentPropose(command, 1000) for command in commands),
        AgentRange(PLACES + b"a1/", PLACES + b"a10", 0),
        AgentRange(SECRETS + b"one", None, 0),
        AgentReads([(b"/_argosy/endpoints/web/", b"/_argosy/endpoints/web0")]),
        asdict(AgentStream(0, 1, 0, [WantedWatch(1, ORDERS + b"a1", None, 1)])),
        KeepAlive([1]),
        TimeToLive(1),
    ]
    return [encode(pack(message)) for message in messages]


# -- guests, who want to join ------------------------------------------------------------------------


class _Authority:
    """Signs nothing: signing requests have a target of their own."""

    certificates, keys, can_sign = b"", b"", True

    def sign(self, request: bytes, name: str, role: str) -> bytes:
        return b"a certificate"


@cache
def _control() -> tuple[_Control, _Settled]:
    peer = _Settled()
    ports: Any = SimpleNamespace(
        rng=SimpleNamespace(token=lambda: "0" * 32),
        clock=SimpleNamespace(wall=lambda: 1_700_000_000.0),
        net=SimpleNamespace(busy_bulk_links=lambda: 0),
    )
    control = _Control("m1", "cluster", ports, peer, None, _Authority(), "1", COMMANDS)  # type: ignore[arg-type]
    return control, peer


def guest(data: bytes) -> None:
    """A command of a caller without a certificate; no guessable token admits it."""
    try:
        message = unpack(decode(data))
    except FrameError:
        return
    control, peer = _control()
    _outcome(control._from_client, FromClient("guest1", message, ClientIdentity("", "10.0.0.9:5")))
    peer.check()


def guest_messages() -> list[bytes]:
    """The join command, and the commands that precede it."""
    wanted = {"token": "t.s", "name": "n", "address": "a:1", "request": b"r", "role": "agent", "url": ""}
    return [encode(pack(Command("join", wanted))), encode(pack(Command("authority", {})))]


# -- certificates ------------------------------------------------------------------------------------


@cache
def _signer() -> tuple[bytes, bytes]:
    return ca.make_authority("cluster")


def request(data: bytes) -> None:
    """Parse the data as a signing request and as a presented certificate, both without PEM armor."""
    authority, key = _signer()
    for read in (
        lambda: ca.sign(authority, key, _pem(data, "CERTIFICATE REQUEST"), "name", "machine"),
        lambda: ca.holder(authority, _pem(data, "CERTIFICATE"), b"", ca.utc_now()),
        lambda: ca.merge(authority, _pem(data, "CERTIFICATE"), ca.utc_now()),
    ):
        try:
            read()
        except IdentityError as error:
            assert str(error)


def _pem(data: bytes, kind: str) -> bytes:
    return f"-----BEGIN {kind}-----\n{base64.encodebytes(data).decode()}-----END {kind}-----\n".encode()


@cache
def requests() -> list[bytes]:
    """A signing request, and a certificate."""
    made = ca.make_request()[0].decode().replace(" REQUEST", "")
    return [ssl.PEM_cert_to_DER_cert(text.strip()) for text in (made, _signer()[0].decode())]
