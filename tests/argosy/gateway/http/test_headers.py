"""Headers of HTTP/2: the same as hpack reads, and refused where RFC 9113 says so."""

from __future__ import annotations

import pytest
from hpack import Decoder, Encoder
from hypothesis import given, settings
from hypothesis import strategies as st

from argosy.gateway.http.frames import Code, Http2Error
from argosy.gateway.http.headers import HeaderDecoder, Headers, encode

REQUEST: Headers = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/x"), (b":authority", b"a")]
_NAMES = st.sampled_from([b"te-x", b"grpc-timeout", b"user-agent", b"a" * 200]) | st.from_regex(
    rb"[a-z][a-z0-9-]{0,9}", fullmatch=True
)
_VALUES = st.from_regex(rb"([!-~]([ -~]{0,300}[!-~])?)?", fullmatch=True)
_FIELDS = st.lists(st.tuples(_NAMES, _VALUES), max_size=5)


@pytest.mark.slow("It takes too long for `make test`.")
@settings(max_examples=100, deadline=None)
@given(st.lists(st.tuples(_FIELDS, st.booleans(), st.sampled_from([None, 0, 100, 4096])), max_size=20))
def test_headers_are_those_that_were_sent(requests: list[tuple[Headers, bool, int | None]]) -> None:
    """Whatever the client keeps in its table."""
    encoder, decoder = Encoder(), HeaderDecoder()
    for fields, huffman, table in requests:
        if table is not None:
            encoder.header_table_size = table
        sent = [*REQUEST, *fields]
        block = encoder.encode(sent, huffman=huffman)
        assert decoder.fields(block) == sent


def test_a_repeated_header_block_is_cached() -> None:
    """Until another header moves them to other indexes of the table."""
    encoder, decoder = Encoder(), HeaderDecoder()
    decoder.request(encoder.encode(REQUEST))
    block = encoder.encode(REQUEST)
    assert decoder.request(block) is decoder.request(block)
    other = decoder.request(encoder.encode([*REQUEST, (b"a", b"b")]))
    assert other.fields == dict([*REQUEST, (b"a", b"b")])
    assert decoder.request(encoder.encode(REQUEST)).fields == dict(REQUEST)


def test_trailers_that_change_the_table_change_the_meaning_of_a_cached_block() -> None:
    encoder, decoder = Encoder(), HeaderDecoder()
    decoder.request(encoder.encode([*REQUEST, (b"token", b"old")]))
    newest = encode(REQUEST) + bytes([0x80 | 62])  # the first entry of the dynamic table
    assert decoder.request(newest).fields[b"token"] == b"old"
    decoder.fields(encoder.encode([(b"token", b"new")]))
    assert decoder.request(newest).fields[b"token"] == b"new"


@given(_FIELDS)
def test_answers_are_read_by_hpack(fields: Headers) -> None:
    """Without a table."""
    assert list(Decoder().decode(encode(fields), raw=True)) == fields


@pytest.mark.parametrize(
    "headers",
    [
        REQUEST[1:],
        REQUEST[:2] + REQUEST[3:],
        REQUEST[:3],
        [*REQUEST, REQUEST[0]],
        [*REQUEST, (b"a", b""), (b":path", b"/y")],
        [*REQUEST, (b":status", b"200")],
        [*REQUEST, (b"Upper", b"")],
        [*REQUEST, (b"", b"")],
        [*REQUEST, (b"a:b", b"")],
        [*REQUEST, (b"a", b"b\r\nc")],
        [*REQUEST, (b"a", b" b")],
        [*REQUEST, (b"connection", b"close")],
        [*REQUEST, (b"te", b"gzip")],
        [*REQUEST, (b"host", b"b")],
        [*REQUEST[:2], (b":path", b""), REQUEST[3]],
        [(b":method", b"CONNECT"), *REQUEST[1:]],
    ],
)
def test_malformed_request_headers_are_refused(headers: Headers) -> None:
    """RFC 9113, sections 8.2 and 8.3."""
    with pytest.raises(Http2Error) as refused:
        HeaderDecoder().request(encode(headers))
    assert refused.value.code == Code.PROTOCOL_ERROR


@pytest.mark.parametrize(
    ("block", "code"),
    [
        (b"\xff", Code.COMPRESSION_ERROR),  # half a number
        (b"\x80", Code.COMPRESSION_ERROR),  # entry 0
        (b"\xfe", Code.COMPRESSION_ERROR),  # an entry that nobody added
        (b"\x82\x20", Code.COMPRESSION_ERROR),  # the table's size after a header
        (b"\x3f\xe2\x1f", Code.COMPRESSION_ERROR),  # a table of 4097 bytes
        (b"\xff" * 9, Code.COMPRESSION_ERROR),  # a number without an end
        (b"\x00\x05ab", Code.COMPRESSION_ERROR),  # half a string
        (b"\x40\x01a\x7f\xa1\x1e" + b"b" * 4000 + b"\xbe" * 20, Code.ENHANCE_YOUR_CALM),  # 80 KB in 4 KB
    ],
)
def test_blocks_that_cannot_be_read_are_refused(block: bytes, code: Code) -> None:
    """RFC 7541."""
    with pytest.raises(Http2Error) as refused:
        HeaderDecoder().request(block)
    assert refused.value.code == code
