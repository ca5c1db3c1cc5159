"""Any bytes have a visible form that stands for nothing else."""

from __future__ import annotations

from itertools import product

import pytest

from kernel.util.escapes import escape, unescape


def test_escaped_bytes_are_printable_and_read_back() -> None:
    pieces = [b"\\", b"x", b"5c", b"\xff", b"\xc3", b"\xbc", b" ", b"\n"]
    for data in map(b"".join, product(pieces, repeat=4)):
        assert escape(data).isprintable()
        assert unescape(escape(data)) == data


@pytest.mark.parametrize(
    ("text", "shown"), [("C:\\new ü", "C:\\new ü"), ("a b ", r"a b\x20"), ("\u200b\ufe0f", r"\xe2\x80\x8b\xef\xb8\x8f")]
)
def test_only_what_cannot_be_seen_is_escaped(text: str, shown: str) -> None:
    assert escape(text.encode()) == shown
