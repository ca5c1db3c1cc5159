"""What a host serves of its blobs, and to whom."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from actors.blobs.kinds import KINDS, VOLUME
from actors.operator.command import Command
from argosy.control.call import Right
from argosy.control.handlers.blobs import STORES
from argosy.control.table import COMMANDS
from argosy.drivers.volumes.port import PIECE_BYTES
from kernel.errors import ArgosyError
from kernel.sim import Faults, World
from tests.sim.fleet import Fleet
from tests.sim.slots import Publisher
from transport.router import FromAgent

from .fakes import named

[NAME] = named(b"data")
CHUNK = {"name": NAME, "offset": 0, "data": b"data", "is_last": True}
Ask = Callable[[object], Any]


def read(kind: object, *names: str, ticket: str = "") -> Command:
    return Command("host.read-blobs", {"kind": kind, "positions": [{"name": name} for name in names], "ticket": ticket})


def write(kind: str, *pieces: dict[str, object]) -> Command:
    return Command("host.write-blobs", {"kind": kind, "pieces": list(pieces)})


@pytest.fixture
def ask(tmp_path: Path) -> Iterator[Ask]:
    """Asks the control actor of a voter that has one chunk, and an agent a1."""
    with World(1, Faults()) as world:
        fleet = Fleet(1, 1, world, agents=1)
        Publisher(fleet, tmp_path)
        fleet.start()
        assert world.run_until(lambda: len(fleet.do("machine.list")) == 2, 10)
        fleet.do("release.put", pieces={NAME: b"data"})

        def ask(message: object) -> Any:
            done: list[Any] = []
            fleet.machines[0].host.control.ask(message, block=False).on_done(done.append)
            assert world.run_until(lambda: bool(done), 10)
            return done[0].get()

        yield ask


def test_every_kind_has_a_store_whose_pieces_are_accepted() -> None:
    assert tuple(STORES) == KINDS and VOLUME.piece_bytes_max >= PIECE_BYTES


def test_only_administrators_among_clients_may_transfer_blobs() -> None:
    assert COMMANDS["host.read-blobs"].right is COMMANDS["host.write-blobs"].right is Right.ADMINISTER


def test_chunks_are_served_with_the_new_verb_and_with_that_of_the_previous_version(ask: Ask) -> None:
    [other] = named(b"other")
    assert ask(read("release", NAME, other)) == [CHUNK]
    ask(write("release", {**CHUNK, "name": other, "data": b"other"}))
    assert ask(Command("host.chunks", {"names": [NAME, other]})) == {"chunks": {NAME: b"data", other: b"other"}}


def test_an_agent_may_only_read_releases(ask: Ask) -> None:
    assert ask(FromAgent("a1", read("release", NAME))) == [CHUNK]
    for agent, command, refusal in (
        ("a1", read("volume", "db"), "an agent may not read a volume"),
        ("a1", read(["release"], NAME), "unknown kind of blob"),
        ("a1", write("release", CHUNK), "host.read-blobs only"),
        ("a2", read("release", NAME), "agent of this cluster"),
    ):
        with pytest.raises(ArgosyError, match=refusal):
            ask(FromAgent(agent, command))


def test_invalid_requests_are_refused(ask: Ask) -> None:
    for command, code, refusal in (
        (read("film", NAME), "bad_request", "unknown kind of blob 'film'; the kinds are release, volume"),
        (read("release", *[NAME] * 65), "bad_request", "pieces_max: 64"),
        (read("release", "../trust.json"), "bad_request", "is not a hash"),
        (read("volume", "db", ticket="expired"), "not_now", "out of date"),
        (write("volume", CHUNK, CHUNK), "bad_request", "pieces_max: 1"),
        (write("volume", {**CHUNK, "data": bytes(VOLUME.piece_bytes_max + 1)}), "bad_request", "piece_bytes_max"),
        (write("release", {**CHUNK, "offset": -1}), "bad_request", "offset"),
        (write("release", {**CHUNK, "data": b"date"}), "damaged", "does not match its hash"),
    ):
        with pytest.raises(ArgosyError, match=refusal) as raised:
            ask(command)
        assert raised.value.code == code
