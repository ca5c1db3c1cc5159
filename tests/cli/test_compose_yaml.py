"""Compose's YAML means to Argosy what it means to Compose."""

import json

from cli.apps.compose_yaml import to_json


def test_scalars_have_the_types_that_compose_gives_them() -> None:
    assert json.loads(to_json(b'[=, <<, 2026-01-01, 1e+06, "no", 3]')) == ["=", "<<", "2026-01-01", 1e6, "no", 3]
    assert json.loads(to_json(b"[0x_, true, null, 0.5]")) == ["0x_", True, None, 0.5]


def test_a_long_hexadecimal_number_stays_text() -> None:
    assert json.loads(to_json(b"0x" + b"f" * 40)) == "0x" + "f" * 40
