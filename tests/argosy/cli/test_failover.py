"""Commands with several endpoints, of which some are silent, have just started, or die."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from argosy.cli.session import UNREACHABLE, ClientSession
from transport import client, race
from transport.codec import decode, encode, pack, unpack
from transport.frames import FrameReader, frame
from transport.handshake import MACHINE, Hello
from transport.router import REPLY

from ...waiting import PATIENCE_S, wait_until


class Host:
    """Answers ``raft.status``, and every other command with its name; it serves one client at a time."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.status: dict[str, object] = {"leader": "m3", "quarantine": ""}
        self.commands: list[str] = []
        self.dies_at = ""
        self.link: socket.socket | None = None
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        with suppress(OSError), self._listener:
            while True:
                with self._listener.accept()[0] as self.link:
                    self._answer(self.link)
                self.link = None

    def _answer(self, link: socket.socket) -> None:
        link.sendall(frame(Hello("c1", self.name, "i1", MACHINE, 0).encode()))
        reader = FrameReader()
        requests = (decode(one) for data in iter(lambda: link.recv(4096), b"") for one in reader.feed(data))
        next(requests, None)  # the hello
        for _, _, command, number, _ in requests:
            verb = unpack(command).verb
            self.commands.append(verb)
            if verb == self.dies_at:
                self.close()
            link.sendall(
                frame(encode([REPLY, number, True, pack(self.status if verb == "raft.status" else self.name)]))
            )

    def close(self) -> None:
        for one in filter(None, (self._listener, self.link)):
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def hosts() -> Iterator[list[Host]]:
    with ExitStack() as stack:
        yield [stack.enter_context(closing(Host(name))) for name in ("m1", "m2")]


@pytest.fixture
def session(hosts: list[Host], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ClientSession]:
    """Hosts that answer are tried strictly in turn, however slow this machine is."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(race, "HEAD_START_S", PATIENCE_S)
    made = ClientSession(endpoint=",".join(host.endpoint for host in hosts))
    yield made
    made.client().close()


def test_a_healthy_first_endpoint_is_the_only_one_that_is_asked(session: ClientSession, hosts: list[Host]) -> None:
    assert [session.ask("unit.list"), session.ask("unit.list")] == ["m1", "m1"]
    assert [host.commands for host in hosts] == [["raft.status", "unit.list", "unit.list"], []]


def test_a_silent_endpoint_is_not_waited_for(session: ClientSession, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(race, "HEAD_START_S", 0.01)
    monkeypatch.setattr(client, "CONNECT_S_MAX", float("inf"))  # waiting for it would use up the command's timeout
    with socket.create_server(("127.0.0.1", 0)) as silent:
        session.endpoint = f"127.0.0.1:{silent.getsockname()[1]},{session.endpoint}"
        assert session.ask("unit.list") in ("m1", "m2")
        with silent.accept()[0] as attempt:
            attempt.recv(4096)
            assert attempt.recv(1) == b""


@pytest.mark.parametrize("lack", [{"leader": ""}, {"is_current": False}, {"is_indexed": False}, {"quarantine": "x"}])
def test_a_host_that_cannot_serve_is_skipped(
    session: ClientSession, hosts: list[Host], lack: dict[str, object]
) -> None:
    hosts[0].status |= lack
    assert session.ask("unit.start", units=["web"]) == "m2"
    wait_until("the other link to be closed", lambda: hosts[0].link is None)


def test_without_a_quorum_the_first_host_answers(session: ClientSession, hosts: list[Host]) -> None:
    for host in hosts:
        host.status["leader"] = ""
    assert session.ask("cluster.status") == "m1"


def test_a_host_that_died_between_two_commands_fails_neither(session: ClientSession, hosts: list[Host]) -> None:
    assert session.ask("unit.list") == "m1"
    hosts[0].close()
    assert session.ask("unit.start", units=["web"]) == "m2"


@pytest.mark.parametrize("verb", ["unit.list", "kv.get"])
def test_a_read_is_repeated_elsewhere(session: ClientSession, hosts: list[Host], verb: str) -> None:
    hosts[0].dies_at = verb
    assert session.ask(verb) == "m2"


def test_a_change_is_never_sent_twice(
    session: ClientSession, hosts: list[Host], capsys: pytest.CaptureFixture[str]
) -> None:
    hosts[0].dies_at = "unit.destroy"
    with pytest.raises(SystemExit) as ended:
        session.ask("unit.destroy", units=["web"])
    assert (ended.value.code, hosts[1].commands) == (UNREACHABLE, [])
    assert "check its effect before you repeat it" in capsys.readouterr().err


def test_a_distant_host_that_can_serve_is_awaited(
    session: ClientSession, hosts: list[Host], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The nearest host has no leader, and answers long before the other one's handshake has ended."""
    connect, answer = socket.create_connection, hosts[0]._answer

    def connect_slowly(address: tuple[str, int], timeout: float) -> socket.socket:
        time.sleep(0.3 if hosts[0].endpoint.endswith(f":{address[1]}") else 0)
        return connect(address, timeout)

    def answer_late(link: socket.socket) -> None:
        time.sleep(1)
        answer(link)

    monkeypatch.setattr(race, "HEAD_START_S", 0.6)
    monkeypatch.setattr(race, "GRACE_S", 0.1)
    monkeypatch.setattr(socket, "create_connection", connect_slowly)
    hosts[0]._answer = answer_late
    hosts[1].status["leader"] = ""
    assert session.ask("unit.start", units=["web"]) == "m1"
