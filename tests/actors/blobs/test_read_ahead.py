"""Reading ahead from a distant source, in virtual time."""

from __future__ import annotations

from actors.blobs.pieces import Piece, Position
from actors.blobs.read_ahead import ReadAhead
from actors.blobs.transfer import Progress, Transfer
from kernel.actor import Actor

from ...kernel.world import Simulated
from .fakes import LAYER, Holder, Receiver, named

PIECES = 50
BLOB = named(bytes(range(PIECES * LAYER.piece_bytes_max)))


class Distant:
    def __init__(self, actor: Actor, holder: Holder, answer_s: float) -> None:
        self._actor = actor
        self._holder = holder
        self._answer_s = answer_s

    async def read(self, positions: list[Position]) -> list[Piece]:
        await self._actor.sleep(self._answer_s)
        return await self._holder.read(positions)


async def go_on(_: Progress) -> bool:
    return True


def round_trips(answer_s: float, *holders: Holder) -> int:
    """Copy the blob, and return the time that it took in round trips."""
    sink = Receiver()

    class Copier(Actor):
        def on_start(self) -> None:
            sources = [ReadAhead(self, Distant(self, holder, answer_s)) for holder in holders]
            self.start_task(Transfer(self, LAYER, sink).run(BLOB, sources, go_on))

    simulated = Simulated()
    with simulated.world as world:
        simulated.system.spawn(Copier, name="copier")
        assert world.run_until(lambda: sink.blobs == BLOB, 100)
        return round(world.now / answer_s)


def test_several_pieces_share_a_round_trip() -> None:
    assert round_trips(0.08, Holder(BLOB)) < PIECES / 3


def test_a_congested_link_carries_one_piece_at_a_time() -> None:
    assert round_trips(0.5, Holder(BLOB)) == PIECES


def test_the_next_source_continues_where_one_fails() -> None:
    second = Holder(BLOB)
    round_trips(0.08, Holder(BLOB, answers=10), second)
    assert 0 < second.requests[0][0].offset <= 10 * LAYER.piece_bytes_max
