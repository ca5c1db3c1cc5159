"""The kinds of blobs, with their limits, their timeouts, and who may read them."""

from __future__ import annotations

from dataclasses import dataclass

from argosy_core.rules.updates.release import MANIFEST_BYTES_MAX
from kernel.errors import BadRequest

#: The number of chunks of a release that a transfer requests at once, and the most that a host accepts.
CHUNKS_BATCH = 8
CHUNKS_BATCH_MAX = 64
#: Seconds to wait for a batch of chunks, and for a piece of a volume.
CHUNKS_TIMEOUT_S = 20.0
VOLUME_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class Kind:
    """The rules for transferring one kind of blobs."""

    name: str  # on the wire
    #: The number of pieces that a transfer requests at once, and the most that a host accepts in one request.
    batch: int
    batch_max: int
    piece_bytes_max: int
    #: Seconds to wait for the answer to one request.
    timeout_s: float
    #: Whether every agent may read every blob of this kind.  Voters and administrators always may; no agent may write.
    agents_may_read: bool = False

    def check_agent(self) -> None:
        """Raise :class:`BadRequest` unless agents may read this kind."""
        if not self.agents_may_read:
            raise BadRequest(f"an agent may not read a {self.name}")

    def check_count(self, pieces: int) -> None:
        """Raise :class:`BadRequest` if a request has too many pieces."""
        if pieces > self.batch_max:
            raise BadRequest(f"pieces_max: {self.batch_max}")

    def check_size(self, data: bytes) -> None:
        """Raise :class:`BadRequest` if a piece is too large."""
        if len(data) > self.piece_bytes_max:
            raise BadRequest(f"piece_bytes_max: a piece of a {self.name} has at most {self.piece_bytes_max} bytes")


#: A chunk or the manifest of a system image, named by its SHA-256.  Each is a single piece.
RELEASE = Kind("release", CHUNKS_BATCH, CHUNKS_BATCH_MAX, MANIFEST_BYTES_MAX, CHUNKS_TIMEOUT_S, agents_may_read=True)
#: A volume as a tar stream, named after the volume.  It can be read only once, in order, and with a ticket.
VOLUME = Kind("volume", batch=1, batch_max=1, piece_bytes_max=4 * 1024 * 1024, timeout_s=VOLUME_TIMEOUT_S)
#: A layer, configuration or manifest of a pushed image, named by its digest.  Pieces are small, because other large
#: answers wait behind them.  An agent learns only the digests of the images that its units name.
LAYER = Kind("layer", batch=1, batch_max=1, piece_bytes_max=1024 * 1024, timeout_s=30.0, agents_may_read=True)

KINDS = (RELEASE, VOLUME, LAYER)


def find_kind(name: object) -> Kind:
    """The kind that a request names; raises :class:`BadRequest`."""
    for kind in KINDS:
        if kind.name == name:
            return kind
    raise BadRequest(f"unknown kind of blob {name!r:.80}; the kinds are {', '.join(kind.name for kind in KINDS)}")
