"""The command line's blocking client against a real listener: answers, refusals, and clear words."""

from __future__ import annotations

import asyncio
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kernel.actor import Actor
from kernel.dispatch import LoopDispatcher
from kernel.mailbox import Promise
from kernel.system import System
from transport import tcp, tls
from transport.client import Client, ClientTimeout, Credentials, Request, UnreachableError
from transport.errors import RemoteError
from transport.router import FromClient, Router
from transport.ssh_tunnel import Tunnel
from transport.tcp import TcpNet

from .nets import LOOPBACK, PATIENCE_S, Cluster


class Control(Actor):
    """Answers who asked and what."""

    def on_receive(self, message: Any) -> Any:
        """Echo with the client's name; some words mean something."""
        assert isinstance(message, FromClient)
        if message.message == "boom":
            raise ValueError("boom")
        if message.message == "wait":
            return Promise()
        return [message.client.partition("-")[0], message.message]


class Listener:
    """A host on a thread of its own, with a control actor and nothing else."""

    def __init__(self, folder: Path | None, port: int = 0) -> None:
        self._folder = folder
        self._port = port
        self._up = threading.Event()
        self._stop: asyncio.Event | None = None
        self.loop: asyncio.AbstractEventLoop | None = None
        self.problems: list[dict[str, Any]] = []
        self.thread = threading.Thread(target=lambda: asyncio.run(self._serve()), daemon=True)
        self.thread.start()
        assert self._up.wait(PATIENCE_S)

    async def _serve(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.loop.set_exception_handler(lambda loop, context: self.problems.append(context))
        dispatcher = LoopDispatcher(self.loop)
        system = System("m1", {"loop": dispatcher})
        server = tls.server_context(self._folder) if self._folder else None
        net = TcpNet(self.loop, "c1", "m1", "i1", lambda n: 0, server, None)
        router = Router(system, net, dispatcher, "m1")
        net.on_link(router.link_changed)
        await net.serve(LOOPBACK, self._port)
        self._port = net.port
        system.spawn(Control, name="control")
        system.spawn(Control, name="secret")
        self._stop = asyncio.Event()
        self._up.set()
        await self._stop.wait()
        system.crash()
        await net.close()
        await asyncio.sleep(0)

    @property
    def endpoint(self) -> str:
        """Where it listens."""
        return f"{LOOPBACK}:{self._port}"

    def restart(self) -> Listener:
        """A new host at the same address."""
        self.close()
        return Listener(self._folder, self._port)

    def close(self) -> None:
        """Stop the host."""
        if self.thread.is_alive():
            assert self.loop is not None
            assert self._stop is not None
            self.loop.call_soon_threadsafe(self._stop.set)
            self.thread.join(PATIENCE_S)


def credentials(cluster: Cluster, name: str = "admin", role: str = "client") -> Credentials:
    """The files of a client."""
    folder = cluster.identity(name, role)
    return Credentials(folder / "ca.crt", folder / "host.crt", folder / "host.key")


@pytest.fixture
def listener(cluster: Cluster) -> Iterator[Listener]:
    """A host with TLS."""
    made = Listener(cluster.identity("m1"))
    yield made
    made.close()
    assert made.problems == []


def test_a_client_asks_the_control_actor(listener: Listener, cluster: Cluster) -> None:
    """Several asks share one link; the client knows who answered."""
    client = Client([listener.endpoint], credentials(cluster))
    assert client.ask({"verb": "status"}, 5) == ["client", {"verb": "status"}]
    assert client.ask("again", 5) == ["client", "again"]
    assert client.server is not None
    assert client.server.machine == "m1"
    client.close()


def test_an_expected_answer_is_used_once_and_only_until_something_else_is_sent(
    listener: Listener, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = []
    send = Client._send
    monkeypatch.setattr("transport.client.FRESH_S", PATIENCE_S)
    monkeypatch.setattr(Client, "_send", lambda *arguments: sent.append(arguments[1]) or send(*arguments))
    with closing(Client([listener.endpoint], credentials(cluster))) as client:
        client.expected = [Request(message, PATIENCE_S) for message in "abcd"]
        for message in "acbbd":
            assert client.ask(message, PATIENCE_S) == ["client", message]
        client.expected = [Request("f", PATIENCE_S)]
        client.ask("e", PATIENCE_S)
        client.drop_answers()
        client.ask("f", PATIENCE_S)
    assert sent == [*"abdef"]


@pytest.mark.provokes("boom")
def test_an_expected_question_fails_only_when_it_is_due(listener: Listener, cluster: Cluster) -> None:
    with closing(Client([listener.endpoint], credentials(cluster))) as client:
        client.expected = [Request("wait", 0.05)]
        assert client.ask("x", PATIENCE_S) == ["client", "x"]
        client.expected = [Request("boom", PATIENCE_S)]
        assert client.ask("y", PATIENCE_S) == ["client", "y"]
        with pytest.raises(RemoteError, match="boom"):
            client.ask("boom", PATIENCE_S)


@pytest.mark.provokes("boom")
def test_the_error_of_an_expected_question_is_not_lost(listener: Listener, cluster: Cluster) -> None:
    """A host reports the failure of a slow step once, and begins the step anew if it is asked again."""
    with closing(Client([listener.endpoint], credentials(cluster))) as client, pytest.MonkeyPatch.context() as patch:
        patch.setattr("transport.client.FRESH_S", PATIENCE_S)
        client.expected = [Request("boom", PATIENCE_S)]
        client.ask("x", PATIENCE_S)
        patch.setattr(Control, "on_receive", lambda *_: "begun anew")
        with pytest.raises(RemoteError, match="boom"):
            client.ask("boom", PATIENCE_S)
        assert client.ask("boom", PATIENCE_S) == "begun anew"


def test_an_expected_answer_is_not_used_after_a_pause(listener: Listener, cluster: Cluster) -> None:
    with closing(Client([listener.endpoint], credentials(cluster))) as client, pytest.MonkeyPatch.context() as patch:
        client.expected = [Request("state", PATIENCE_S)]
        client.ask("x", PATIENCE_S)
        patch.setattr(Control, "on_receive", lambda *_: "changed")
        patch.setattr("transport.client.time", SimpleNamespace(monotonic=lambda: time.monotonic() + 60))
        assert client.ask("state", PATIENCE_S) == "changed"


def test_posts_do_not_wait_for_answers_until_their_window_is_full(listener: Listener, cluster: Cluster) -> None:
    """The window begins at the oldest request without an answer."""
    with closing(Client([listener.endpoint], credentials(cluster))) as client:
        for message in ("first", "wait", "second", "third"):
            client.post(message, PATIENCE_S, window=3)
        with pytest.raises(ClientTimeout):
            client.post("fourth", 0.05, window=3)


@pytest.mark.provokes("boom")
def test_an_ask_waits_for_the_posts_and_raises_their_error(listener: Listener, cluster: Cluster) -> None:
    with closing(Client([listener.endpoint], credentials(cluster))) as client:
        for message in ("first", "boom", "second"):
            client.post(message, PATIENCE_S, window=3)
        with pytest.raises(RemoteError, match="boom"):
            client.ask("x", PATIENCE_S)
        assert client.ask("x", PATIENCE_S) == ["client", "x"]


@pytest.mark.provokes("boom")
def test_a_refusal_comes_with_code_and_text(listener: Listener, cluster: Cluster) -> None:
    """And the link stays usable."""
    client = Client([listener.endpoint], credentials(cluster))
    with pytest.raises(RemoteError, match="boom") as caught:
        client.ask("boom", 5)
    assert caught.value.code == "ValueError"
    assert client.ask("x", 5) == ["client", "x"]
    client.close()


def test_no_answer_in_time_says_so(listener: Listener, cluster: Cluster) -> None:
    """The next ask opens a new link, so a late answer cannot be taken for it."""
    client = Client([listener.endpoint], credentials(cluster))
    client.ask("x", PATIENCE_S)  # a handshake may take longer than the timeout below
    with pytest.raises(ClientTimeout, match=r"no answer within 0\.2 s"):
        client.ask("wait", 0.2)
    assert client.ask("x", 5) == ["client", "x"]
    client.close()


@pytest.mark.parametrize("knows", [True, False], ids=["with the authority", "without"])
def test_a_guest_needs_no_certificate(listener: Listener, cluster: Cluster, knows: bool) -> None:
    """It is known as a guest there, and reaches control."""
    authority = cluster.identity("m1") / "ca.crt" if knows else None
    guest = Client([listener.endpoint], Credentials(authority), guest=True)
    assert guest.ask("may I join?", 5) == ["guest", "may I join?"]
    guest.close()


def test_a_client_finds_the_endpoint_that_answers(listener: Listener, cluster: Cluster) -> None:
    """Dead endpoints before the living one are passed over."""
    client = Client([f"{LOOPBACK}:1", "nonsense", listener.endpoint], credentials(cluster))
    assert client.ask("x", 5) == ["client", "x"]
    client.close()


def test_an_endpoint_that_is_silent_leaves_time_for_the_next(listener: Listener, cluster: Cluster) -> None:
    """A host that is cut off, or stopped, takes connections or packets and says nothing."""
    with socket.create_server((LOOPBACK, 0)) as silent:
        client = Client([f"{LOOPBACK}:{silent.getsockname()[1]}", listener.endpoint], credentials(cluster))
        assert client.ask("x", 4) == ["client", "x"]
        client.close()


def test_every_endpoint_is_named_with_its_reason(cluster: Cluster) -> None:
    """When none answers, the text says of each why."""
    client = Client([f"{LOOPBACK}:1", "nonsense"], credentials(cluster))
    with pytest.raises(UnreachableError) as caught:
        client.ask("x", 2)
    assert str(caught.value) == f"{LOOPBACK}:1: connection refused; nonsense: an endpoint is HOST:PORT"
    with pytest.raises(UnreachableError, match="no endpoint is configured"):
        Client([], credentials(cluster)).ask("x", 1)


def test_a_host_of_another_authority_is_refused(listener: Listener, cluster: Cluster, strangers: Cluster) -> None:
    """In words, not in the library's."""
    client = Client([listener.endpoint], credentials(strangers))
    with pytest.raises(UnreachableError, match="not signed by the context's authority"):
        client.ask("x", 5)


def test_a_client_of_another_authority_is_refused_by_the_host(
    listener: Listener, cluster: Cluster, strangers: Cluster
) -> None:
    """The right authority's file, the wrong certificate."""
    good, bad = credentials(cluster), credentials(strangers)
    client = Client([listener.endpoint], Credentials(good.authority, bad.certificate, bad.key))
    with pytest.raises(UnreachableError, match=listener.endpoint):
        client.ask("x", 5)


def test_a_client_does_not_take_another_client_for_a_host(cluster: Cluster) -> None:
    """A listener served with a client's certificate is not the cluster's listener."""
    impostor = Listener(cluster.identity("admin", "client"))
    try:
        client = Client([impostor.endpoint], credentials(cluster))
        with pytest.raises(UnreachableError, match="the certificate is for client admin"):
            client.ask("x", 5)
    finally:
        impostor.close()


def test_a_client_survives_a_restart_of_the_host(cluster: Cluster) -> None:
    """The lost link is an error once; the next ask connects again."""
    listener = Listener(cluster.identity("m1"))
    client = Client([listener.endpoint], credentials(cluster))
    assert client.ask("x", 5) == ["client", "x"]
    listener = listener.restart()
    try:
        with pytest.raises(UnreachableError, match="the link was lost"):
            client.ask("lost", 5)
        assert client.ask("x", 5) == ["client", "x"]
        client.close()
    finally:
        listener.close()


def test_a_cluster_without_tls_works_without_files() -> None:
    """Nothing to load, nothing to verify."""
    listener = Listener(None)
    try:
        client = Client([listener.endpoint], Credentials())
        assert client.ask("x", 5) == ["client", "x"]
        client.close()
    finally:
        listener.close()


@pytest.mark.parametrize("drops", [1, 2])
def test_a_connection_that_the_host_drops_before_the_handshake_is_opened_once_more(
    listener: Listener, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, drops: int
) -> None:
    """A host drops a connection that it takes for abandoned, as when the client's machine is too busy to go on."""
    client, limit_s = Client([listener.endpoint], credentials(cluster)), tcp.HANDSHAKE_S_MAX
    context, dropped = client._context(), []
    monkeypatch.setattr("transport.client.CONNECT_S_MAX", PATIENCE_S)
    monkeypatch.setattr(tcp, "HANDSHAKE_S_MAX", 0)

    def stall_until_dropped() -> ssl.SSLContext | None:
        if len(dropped) < drops:
            dropped.append(client._socket.recv(1))
        if len(dropped) == drops:
            monkeypatch.setattr(tcp, "HANDSHAKE_S_MAX", limit_s)
        return context

    monkeypatch.setattr(client, "_context", stall_until_dropped)
    with closing(client):
        if drops == 1:
            assert client.ask("x", PATIENCE_S) == ["client", "x"]
        else:
            with pytest.raises(UnreachableError, match="closed the connection during the TLS handshake"):
                client.ask("x", PATIENCE_S)
    assert dropped == [b""] * drops


def test_a_client_that_is_held_up_while_it_connects_does_not_blame_the_host(
    listener: Listener, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its clock jumps past the limit for connecting while it loads its certificate, as on an overloaded machine."""
    client, delays = Client([listener.endpoint], credentials(cluster)), []
    context = client._context()
    monkeypatch.setattr("transport.client.CONNECT_S_MAX", PATIENCE_S)
    monkeypatch.setattr("transport.client.time", SimpleNamespace(monotonic=lambda: time.monotonic() + sum(delays)))
    monkeypatch.setattr(client, "_context", lambda: delays.append(2 * PATIENCE_S) or context)
    with closing(client):
        assert client.ask("x", 4 * PATIENCE_S) == ["client", "x"]
    assert len(delays) == 1


def test_no_handshake_outlives_the_choice_of_an_endpoint(listener: Listener, cluster: Cluster) -> None:
    """OpenSSL frees its locks when a program exits, and a thread that is still in a handshake then crashes it."""
    with socket.create_server((LOOPBACK, 0)) as silent:
        client = Client([f"{LOOPBACK}:{silent.getsockname()[1]}", listener.endpoint], credentials(cluster))
        assert client.ask("hello", PATIENCE_S) == ["client", "hello"]
        client.close()
        with silent.accept()[0] as loser:
            loser.recv(65536)  # the client's first message, if it got so far
            assert loser.recv(1, socket.MSG_DONTWAIT) == b""


def test_a_broken_pipe_does_not_break_the_links_after_it(cluster: Cluster, listener: Listener) -> None:
    """With a tunnel to choose from, another thread makes each link."""
    tunnels = {listener.endpoint: Tunnel(LOOPBACK, listener.endpoint)}
    with closing(Client([listener.endpoint], credentials(cluster), tunnels=tunnels)) as client:
        client.ask("hello", PATIENCE_S)
        with closing(listener.restart()):
            with pytest.raises(UnreachableError, match="the link was lost"):
                client.ask("hello", PATIENCE_S)
            assert client.ask("hello", PATIENCE_S)[1] == "hello"
            with pytest.raises(ClientTimeout):
                client.ask("wait", 0.2)
