"""Compose's YAML means to Argosy what it means to Compose."""

import json

import pytest

from argosy.cli.apps.projects.compose_yaml import to_json


def test_scalars_have_the_types_that_compose_gives_them() -> None:
    assert json.loads(to_json(b'[=, <<, 2026-01-01, 1e+06, "no", 3]')) == ["=", "<<", "2026-01-01", 1e6, "no", 3]
    assert json.loads(to_json(b"[0x_, true, null, 0.5]")) == ["0x_", True, None, 0.5]


def test_a_long_hexadecimal_number_stays_text() -> None:
    assert json.loads(to_json(b"0x" + b"f" * 40)) == "0x" + "f" * 40


@pytest.mark.parametrize(
    ("printed", "text"),
    [(b"|\n  \tone\n  two\n", "\tone\ntwo\n"), (b"|\n\n  \tone\n", "\n\tone\n"), (b"|-\n  \t\n  x\n", "\t\nx")],
)
def test_text_of_several_lines_may_begin_with_a_tab(printed: bytes, text: str) -> None:
    assert json.loads(to_json(b"a: " + printed + b"b: 2026-01-01\n")) == {"a": text, "b": "2026-01-01"}


def test_a_broken_document_is_refused() -> None:
    with pytest.raises(ValueError, match="line 1"):
        to_json(b'a: "unclosed')
