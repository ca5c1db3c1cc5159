"""Files give the same text however an editor saved them, or a message that names the cause."""

from __future__ import annotations

from pathlib import Path

import pytest

from kernel.util.text import TextError, decode, decode_utf8
from kernel.util.text_file import read_text

TEXT = "[Unit]\nDescription=café 東京\n"


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("mark", "encoding"),
    [
        (mark, encoding)
        for mark in ("", "\ufeff")
        for encoding in ("utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be")
    ]
    + [("\ufeff\ufeff", "utf-8")],
)
def test_every_way_of_saving_gives_the_same_text(mark: str, encoding: str, line_end: str) -> None:
    assert decode((mark + TEXT.replace("\n", line_end)).encode(encoding)) == TEXT


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("[Unit]\r\nDescription=café\r\n".encode("cp1252"), r"line 2 is not UTF-8 \(byte 0xe9, perhaps Latin-1"),
        (TEXT.encode("utf-16")[:-1], "line 2 is not UTF-16"),
        (b"[Unit]\n\n\0\0\0", "line 3 has a NUL byte"),
    ],
)
def test_other_bytes_are_refused_with_line_and_remedy(data: bytes, message: str) -> None:
    with pytest.raises(TextError, match=f"^{message}.*; save the file as UTF-8$"):
        decode(data)


def test_a_file_that_other_programs_read_must_be_utf8() -> None:
    assert decode_utf8(b"\xef\xbb\xbfA=1\r\n") == "A=1\r\n"
    with pytest.raises(TextError, match="is encoded in UTF-16LE"):
        decode_utf8("\ufeffA=1\n".encode("utf-16-le"))


def test_no_more_than_the_limit_is_read(tmp_path: Path) -> None:
    (tmp_path / "ten").write_bytes(b"a" * 10)
    assert read_text(tmp_path / "ten", 10) == "a" * 10
    with pytest.raises(TextError, match="larger than the limit of 10 bytes"):
        read_text("/dev/zero", 10)
    with pytest.raises(TextError, match="No such file"):
        read_text(tmp_path / "none", 10)
