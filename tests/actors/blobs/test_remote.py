"""The requests that read and write the blobs of another host."""

from __future__ import annotations

import pytest

from actors.blobs.kinds import RELEASE, VOLUME
from actors.blobs.pieces import Piece, Position
from actors.blobs.remote import RemoteStore
from actors.operator.command import Command
from transport.errors import RemoteError

from .fakes import FakeTurns, finish


def test_a_read_passes_on_the_error_of_the_host() -> None:
    verbs = []

    def without_slots(command: Command) -> object:
        verbs.append(command.verb)
        raise RemoteError("failed", "m2 has no slots")

    with pytest.raises(RemoteError, match="has no slots"):
        finish(RemoteStore(FakeTurns(), without_slots, RELEASE).read([Position("a")]))
    assert verbs == ["host.read-blobs"]


def test_a_write_carries_the_kind_and_the_ticket() -> None:
    sent: list[Command] = []
    finish(RemoteStore(FakeTurns(), sent.append, VOLUME, "t").write([Piece("db", 4, b"rows", is_last=False)]))
    piece = {"name": "db", "offset": 4, "data": b"rows", "is_last": False}
    assert sent == [Command("host.write-blobs", {"kind": "volume", "pieces": [piece], "ticket": "t"})]
