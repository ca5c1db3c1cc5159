"""The frames that the stand-in reads and writes: those of the router, which it cannot use outside the event loop."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from actors.replica.messages import KeepAlive
from argosy_core.store.raft import Kind, Message
from transport.codec import FrameError, decode, encode, pack, unpack
from transport.router import ASK, REPLY, TELL

#: Larger frames are not decoded: this is room for the renewal of 1,800 leases.
FRAME_BYTES_MAX = 16 * 1024

#: Writes a frame to a machine's control link.
type Send = Callable[[str, bytes], None]
#: The answer to a renewal: TTLs in milliseconds by lease, 0 for one that has ended.
type Ttls = dict[str, int]


class Request(NamedTuple):
    """Another machine asks the actor at ``path`` to renew leases."""

    path: str
    number: int
    leases: list[int]


class Answer(NamedTuple):
    """A voter has renewed leases."""

    number: int
    ttls: Ttls


def read(frame: bytes) -> Message | Request | Answer | None:
    """A heartbeat, a renewal, or the answer to one; None for all other frames, also invalid ones."""
    if len(frame) > FRAME_BYTES_MAX:
        return None
    try:
        match decode(frame):
            case [kind, "raft", packed] if kind == TELL:
                message = unpack(packed)
                if type(message) is Message and message.kind in (Kind.HEARTBEAT, Kind.HEARTBEAT_REPLY):
                    return message
            case [kind, str(path), packed, int(number), _] if kind == ASK:
                if type(asked := unpack(packed)) is KeepAlive:
                    return Request(path, number, asked.leases)
            case [kind, int(number), True, [0, dict(ttls)]] if kind == REPLY:
                if all(type(ttl) is int for ttl in ttls.values()):
                    return Answer(number, ttls)
    except FrameError:
        pass  # the router closes the link
    return None


def of_message(message: Message) -> bytes:
    """A message for a Raft peer."""
    return encode([TELL, "raft", pack(message)])


def of_request(request: Request, seconds: float) -> bytes:
    """A renewal whose answer is expected within some seconds."""
    return encode([ASK, request.path, pack(KeepAlive(request.leases)), request.number, int(seconds * 1000)])


def of_answer(answer: Answer) -> bytes:
    """The answer to a renewal."""
    return encode([REPLY, answer.number, True, pack(answer.ttls)])


#: How an agent's renewal begins: all but its lease, its number and its timeout, each of which takes one byte here.
AGENT_RENEWAL = of_request(Request("desk", 0, [0]), 0)[:-3]
