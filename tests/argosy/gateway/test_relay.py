"""Requests of agents at a voter: what they may keep there."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from argosy.gateway.http import budget
from argosy.gateway.http.connection import STREAM_BYTES_FULL
from argosy.gateway.http.request import Request
from argosy.gateway.http.server import HttpServer
from argosy.gateway.relay import Relay, RelayBody, RelayClose, RelayError, RelayMore, RelayOpen
from transport.router import FromAgent

from ...kernel.world import Simulated, simulated


class Voter:
    """A relay beside a server that answers when the test says so."""

    def __init__(self, sim: Simulated) -> None:
        self.requests: list[Request] = []
        self.server = HttpServer(self.requests.append)
        self._sim = sim
        self._relay = sim.system.spawn(Relay, lambda: self.server, lambda agent: True, name="relay")

    def ask(self, message: Any) -> Any:
        """What an agent asks; a future."""
        future = self._relay.ask(FromAgent("a1", message), block=False)
        self._sim.settle()
        return future

    def open(self, body: bytes = b"", is_open: bool = False) -> Any:
        return self.ask(RelayOpen("POST", "/x", "", [[b"a", b"b"]], body, is_open, True))


@pytest.fixture
def voter() -> Iterator[Voter]:
    with simulated() as sim:
        yield Voter(sim)


def test_bodies_and_answers_are_counted_until_the_agent_has_them(voter: Voter) -> None:
    held = voter.server.bytes
    future = voter.open(bytes(100_000))
    assert held.kept == 100_002
    voter.requests[0].answer(200, bytes(5_000_000))
    assert 800_000 < held.kept < 900_000  # what is more than one piece
    number, piece, is_all = future.get()
    assert not is_all
    _, rest, is_all = voter.ask(RelayMore(number, 0)).get()
    assert is_all and (piece + rest).endswith(bytes(5_000_000))
    assert held.kept == 0


def test_pieces_of_an_open_body_are_counted_until_they_are_taken(voter: Voter) -> None:
    number, _, _ = voter.open(is_open=True).get()
    voter.ask(RelayBody(number, bytes(50_000), True))
    assert voter.server.bytes.kept == 50_002
    voter.ask(RelayClose(number))
    assert voter.server.bytes.kept == 0


def test_requests_of_agents_have_a_budget(voter: Voter, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budget, "GATEWAY_BYTES_MAX", 250_000)
    voter.open(bytes(100_000))
    voter.open(bytes(100_000))
    with pytest.raises(RelayError, match="gateway_bytes_max"):
        voter.open(bytes(100_000)).get()
    assert len(voter.requests) == 2 and voter.server.bytes.kept == 200_004


def test_a_handler_is_resumed_by_a_fetch_and_never_within_its_own_write(voter: Voter) -> None:
    """The handler of keepalives would end its answer between the head and the first message."""
    future = voter.open()
    (request,) = voter.requests
    request.on_drain = request.end
    request.begin({})
    assert request.chunk(bytes(STREAM_BYTES_FULL + 1)) and request.full
    number, _, _ = future.get()
    voter.ask(RelayMore(number, 0)).get()
    assert request.done
