"""The requests that read and write the blobs of another host, also of one that runs 0.2.0."""

from __future__ import annotations

import pytest

from actors.blobs.kinds import RELEASE, VOLUME
from actors.blobs.pieces import Piece, Position
from actors.blobs.remote import RemoteStore
from actors.operator.command import Command
from transport.errors import RemoteError

from .fakes import FakeTurns, finish


class OldHost:
    """The control actor of 0.2.0, with one chunk."""

    def __init__(self, refusal: str) -> None:
        self.commands: list[Command] = []
        self._refusal = refusal

    def __call__(self, command: Command) -> object:
        self.commands.append(command)
        if command.verb != "host.chunks":
            raise RemoteError("bad_request", self._refusal)
        return {"chunks": {name: b"data" for name in command.args["names"] if name == "a"}}


@pytest.mark.parametrize(
    "refusal",
    [
        "no command is called 'host.read-blobs'; this host has version 0.2.0",
        "an agent asks another machine for authority, certificate.renew, host.chunks only",
    ],
    ids=["to a voter", "to an agent"],
)
def test_an_old_host_is_asked_for_chunks_with_its_own_verb(refusal: str) -> None:
    host = OldHost(refusal)
    store = RemoteStore(FakeTurns(), host, RELEASE)
    for _ in range(2):
        assert finish(store.read([Position("a"), Position("b")])) == [Piece("a", 0, b"data", is_last=True)]
    assert host.commands[1:] == [Command("host.chunks", {"names": ["a", "b"]})] * 2


def test_other_kinds_have_no_old_verb() -> None:
    host = OldHost("unknown")
    with pytest.raises(RemoteError, match="unknown"):
        finish(RemoteStore(FakeTurns(), host, VOLUME, "ticket").read([Position("db")]))
    assert len(host.commands) == 1


def test_a_host_that_fails_is_not_taken_for_an_old_one() -> None:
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
