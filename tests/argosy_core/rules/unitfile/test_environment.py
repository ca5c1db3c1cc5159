"""Environment files as people save them, and the warnings about their lines."""

from __future__ import annotations

import pytest

from argosy_core.rules.unitfile import environment

CLEAN = "A=1\nB='x\ny'\nC=one \\\ntwo\n"


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_line_ends_and_a_byte_order_mark_change_nothing(encoding: str, end: str) -> None:
    assert environment.read(CLEAN.replace("\n", end).encode(encoding)) == ({"A": "1", "B": "x\ny", "C": "one two"}, [])


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (CLEAN.encode("utf-16"), "is encoded in UTF-16"),
        (CLEAN.encode("utf-16-be"), "is encoded in UTF-16BE"),
        ("A=1\nB=café\n".encode("latin-1"), "line 2 is not UTF-8"),
        (b"LONG=1\0\n", "has a NUL byte"),
    ],
)
def test_other_encodings_are_named(data: bytes, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        environment.read(data)


def test_a_comment_may_have_any_encoding_and_is_not_continued() -> None:
    assert environment.read("# café \\\nA=1\n".encode("latin-1")) == ({"A": "1"}, [])


@pytest.mark.parametrize(
    ("line", "values", "warning"),
    [
        ("export A=s3cret", {}, "remove 'export'"),
        ("s3cret", {}, "it is not NAME=value"),
        ("s3cret+==", {}, "a name has only letters"),
        ('A="s3cret" # note', {"A": "s3cret# note"}, "a comment needs a line of its own"),
        ("A='s3cret\nB=2", {"A": "s3cret\nB=2\n"}, "a quote that is not closed"),
    ],
)
def test_a_warning_names_the_line_and_does_not_quote_it(line: str, values: dict[str, str], warning: str) -> None:
    found = environment.read(f"# first\n\n{line}\n".encode())
    assert found.values == values
    [text] = found.warnings
    assert text.startswith("line 3 ") and warning in text and "s3cret" not in text


def test_warnings_have_a_limit() -> None:
    assert len(environment.read(b"no\n" * 1000).warnings) == environment.WARNINGS_MAX
