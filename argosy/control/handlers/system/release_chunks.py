"""Commands about the chunks of releases on this machine."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from actors.blobs.kinds import RELEASE
from actors.blobs.pieces import Piece, Position
from actors.operator.verbs.release import ManifestArguments, PieceNames, Pieces
from actors.update.chunks import ChunkStore, in_slots
from argosy_core.rules.updates.release import ReleaseError
from kernel.errors import BadRequest, Failed
from kernel.ports.protocols import Slots

from ...call import Call


@contextmanager
def release_checked() -> Iterator[None]:
    """Report a rejected release or chunk as the caller's mistake."""
    try:
        yield
    except ReleaseError as error:
        raise BadRequest(f"{error.code}: {error}") from None
    except ValueError as error:
        raise BadRequest(str(error)) from None


def slots_of(call: Call) -> Slots:
    """This machine's slots; raises :class:`Failed` if it has none."""
    slots = call.host.ports.slots
    if slots is None:
        raise Failed(f"{call.fleet.machine_name(call.host.machine)} has no slots: it keeps no releases")
    return slots


async def with_slots[T](call: Call, work: Callable[[Slots], T]) -> T:
    """Run blocking work on this machine's slots."""
    slots = slots_of(call)
    with release_checked():
        return await in_slots(call.actor, slots, lambda: work(slots))


def chunk_store(call: Call) -> ChunkStore:
    """This machine's chunks; raises :class:`Failed` if it has no slots."""
    return ChunkStore(call.actor, slots_of(call))


async def read_pieces(call: Call, args: PieceNames) -> dict[str, dict[str, bytes]]:
    """Those of the named chunks that this machine has."""
    RELEASE.check_count(len(args.names))
    pieces = await chunk_store(call).read([Position(name) for name in args.names])
    return {"chunks": {piece.name: piece.data for piece in pieces}}


async def put_pieces(call: Call, args: Pieces) -> int:
    """Store chunks on this machine, from which the others fetch them."""
    RELEASE.check_count(len(args.pieces))
    with release_checked():
        await chunk_store(call).write([Piece(name, 0, data, is_last=True) for name, data in args.pieces.items()])
    return len(args.pieces)


async def missing_pieces(call: Call, args: ManifestArguments) -> list[str]:
    """The chunks of an image that this machine lacks; only the manifest if that is missing."""
    return await with_slots(call, lambda slots: slots.missing(args.manifest))
