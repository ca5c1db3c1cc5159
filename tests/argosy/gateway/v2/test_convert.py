"""Answers of ``/v2/keys`` that are rendered by hand equal those of the JSON encoder; forms are read like urllib's."""

from __future__ import annotations

from urllib.parse import parse_qsl

from hypothesis import given
from hypothesis import strategies as st

from argosy.gateway.v2 import convert
from argosy_core.store.records import Node, Outcome


def _check(name: str, value: bytes) -> None:
    node = Node(f"/a{name}", value, 1, 2, 0)
    assert convert.get_body(node, int) == convert.dumps({"action": "get", "node": convert.node_json(node, 0)})
    for outcome in (Outcome("set", node, None, 2), Outcome("update", node, node, 2)):
        assert convert.outcome_body(outcome, int, False) == convert.dumps(convert.outcome_json(outcome, 0, False))


def test_every_byte_is_escaped_like_the_encoder() -> None:
    for byte in range(256):
        _check(chr(byte), bytes([byte]))
    _check("\u2028", "\u2029".encode())


@given(st.text(), st.binary())
def test_any_key_and_value_is_rendered_like_the_encoder(name: str, value: bytes) -> None:
    _check(name, value)


@given(st.lists(st.sampled_from(["a", "b", "=", "&", "+", "%26", "%3d", "%2B", "%25", "%ff", "%C3%A9", "\xe9"])))
def test_a_form_has_the_first_value_of_each_field(parts: list[str]) -> None:
    text = "".join(parts)
    form, fields = convert.Form(text, b"", ""), dict(reversed(parse_qsl(text, True, errors="surrogateescape")))
    assert form.is_empty() == (not fields)
    assert {name: form.text(name) for name in fields if form.has(name)} == fields
