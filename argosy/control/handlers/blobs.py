"""Serves this machine's blobs to other hosts: checks the limits of their kind, and finds its store."""

from __future__ import annotations

from collections.abc import Callable

from actors.blobs.kinds import LAYER, RELEASE, VOLUME, Kind, find_kind
from actors.blobs.pieces import BlobStore, Piece
from actors.operator.verbs.blob import ReadArguments, WriteArguments
from actors.volume_worker import StreamStore, Workers

from ..call import Call
from .image.image_hosts import layer_store
from .system.release_chunks import chunk_store


def _stream_store(call: Call, ticket: str) -> StreamStore:
    return StreamStore(Workers(call.actor, call.host.router, call.host.machine), call.host.machine, ticket)


#: For each kind, the store that serves a request with a given ticket.
STORES: dict[Kind, Callable[[Call, str], BlobStore]] = {
    RELEASE: lambda call, _: chunk_store(call),
    VOLUME: _stream_store,
    LAYER: layer_store,
}


async def read(call: Call, args: ReadArguments) -> list[Piece]:
    """The requested pieces, as far as this machine has them."""
    kind = find_kind(args.kind)
    kind.check_count(len(args.positions))
    return await STORES[kind](call, args.ticket).read(args.positions)


async def write(call: Call, args: WriteArguments) -> None:
    """Store pieces on this machine."""
    kind = find_kind(args.kind)
    kind.check_count(len(args.pieces))
    for piece in args.pieces:
        kind.check_size(piece.data)
    await STORES[kind](call, args.ticket).write(args.pieces)
