"""Generated TOML and YAML, as independent parsers read it."""

from __future__ import annotations

import tomllib

import pytest
import yaml
from hypothesis import example, given, settings
from hypothesis import strategies as st

from kernel.util.documents import Value, dump_toml, dump_yaml, load_toml

_STRINGS = st.text(st.characters(codec="utf-8"), max_size=4) | st.text('a \n"\\#:-', max_size=6).map("{}\n".format)
_VALUES = st.recursive(
    st.booleans() | _STRINGS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(_STRINGS, inner, max_size=3),
    max_leaves=5,
)


@settings(max_examples=40, deadline=None)
@given(st.dictionaries(_STRINGS, _VALUES, min_size=1, max_size=3))
@example({"pem": "A\r\nB\r\n", "t": {"quotes": '"""\n\x1b\\\n'}})
@example({"no": {"On": "\x7f\x85\u2028🚢", "1": True}, "a.b": [{"text": "a\n\n  b \n \n", "list": [[], {}]}]})
def test_a_document_is_read_as_it_was_written(document: dict[str, Value]) -> None:
    assert tomllib.loads(dump_toml(document)) == document
    assert yaml.safe_load(dump_yaml(document)) == document


def test_lines_of_text_stay_readable() -> None:
    assert dump_toml({"t": {"a": True}, "pem": "A\nB\n"}) == 'pem = """\nA\nB\n"""\n\n[t]\na = true\n'
    assert dump_yaml({"files": [{"path": "/a", "text": "A\n"}]}) == "files:\n- path: /a\n  text: |\n    A\n"


@pytest.mark.parametrize("line", ['b =\xa0"x"', "b = \u201cx\u201d", "b\u3000= 1"])
def test_an_error_names_a_character_that_only_looks_right(line: str) -> None:
    with pytest.raises(ValueError, match=r"line 2.*U\+(00A0|201C|3000)"):
        load_toml(f'a = "\xe9"\n{line}\n')
