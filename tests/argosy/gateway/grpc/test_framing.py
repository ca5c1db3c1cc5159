"""A request body is split into the messages that were sent, however it is cut into pieces."""

from __future__ import annotations

import pytest

from argosy.gateway.grpc.framing import Frames, framed, trailers
from argosy.gateway.v3.convert import V3Error
from kernel.errors import Grpc

MESSAGES = [b"", b"a", bytes(300), b"last"]


@pytest.mark.parametrize("piece_bytes", [1, 4, 5, 6, 1000])
def test_messages_survive_any_split(piece_bytes: int) -> None:
    body = b"".join(map(framed, MESSAGES))
    frames, found, completed = Frames(), list[bytes](), 0
    for at in range(0, len(body), piece_bytes):
        completed += frames.feed(body[at : at + piece_bytes])
        found += iter(frames.next, None)
    assert (found, completed, frames.partial) == (MESSAGES, len(body), False)


def test_messages_that_arrive_one_by_one_keep_their_order_and_are_counted() -> None:
    frames, pieces = Frames(), [framed(b""), framed(b"second"), framed(b"third")[:-1]]
    assert [frames.feed(piece) for piece in pieces] == [5, 11, 0]
    assert (frames.count, frames.size, frames.partial) == (2, 25, True)
    assert (list(iter(frames.next, None)), frames.size) == ([b"", b"second"], 9)


def test_the_rest_of_a_message_may_look_like_another() -> None:
    frames, inner = Frames(), framed(b"inner")
    frames.feed(framed(inner)[:5])
    frames.feed(inner)
    assert list(iter(frames.next, None)) == [inner]


@pytest.mark.parametrize(
    ("body", "code"), [(b"\1\0\0\0\1x", Grpc.UNIMPLEMENTED), (framed(bytes(11)), Grpc.RESOURCE_EXHAUSTED)]
)
def test_a_compressed_or_long_message_is_refused_in_one_piece(body: bytes, code: Grpc) -> None:
    with pytest.raises(V3Error) as refused:
        Frames(10).feed(body)
    assert refused.value.grpc == code


@pytest.mark.parametrize(
    ("prefix", "code"), [(b"\1\0\0\0\1", Grpc.UNIMPLEMENTED), (b"\0\0\0\0\x0b", Grpc.RESOURCE_EXHAUSTED)]
)
def test_a_compressed_or_long_message_is_refused_by_its_prefix(prefix: bytes, code: Grpc) -> None:
    with pytest.raises(V3Error) as refused:
        Frames(10).feed(framed(bytes(10)) + prefix)
    assert refused.value.grpc == code


def test_the_text_of_a_status_is_percent_encoded() -> None:
    assert trailers(Grpc.NOT_FOUND, "100% é\n") == [(b"grpc-status", b"5"), (b"grpc-message", b"100%25 %C3%A9%0A")]
