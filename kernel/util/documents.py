"""Writes TOML and YAML, and reads TOML: configurations, contexts and user-data.  Pure.

Every string is escaped, so no value can change the structure of a document.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping, Sequence
from typing import Any

import tomli_w
lazy import yaml

#: What a document consists of.
type Value = bool | int | str | Sequence[Value] | Mapping[str, Value]


def load_toml(text: str) -> dict[str, Any]:
    """Parse a document; the ``ValueError`` names a character that only looks right, such as a no-break space."""
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        place = re.search(r"at line (\d+), column (\d+)", str(error))
        found = text.split("\n")[int(place[1]) - 1][int(place[2]) - 1 :][:1] if place else ""
        if found.isascii():
            raise
        raise ValueError(f"{error}: the character U+{ord(found):04X} is accepted only inside quotes") from None


def dump_toml(document: Mapping[str, Value]) -> str:
    """A TOML document, with lines of text as they are."""
    has_returns = "\\r" in repr(document)  # A string of several lines would lose them.
    return tomli_w.dumps(document, multiline_strings=not has_returns)


def dump_yaml(document: Mapping[str, Value]) -> str:
    """A YAML document in block style, with lines of text as they are."""

    class Dumper(yaml.SafeDumper):
        def represent_text(self, text: str) -> object:
            return self.represent_scalar("tag:yaml.org,2002:str", text, "|" if _is_block(text) else None)

    Dumper.add_representer(str, Dumper.represent_text)
    Dumper.add_multi_representer(object, lambda dumper, value: dumper.represent_data(_builtin(value)))
    return str(yaml.dump(document, Dumper=Dumper, sort_keys=False, width=float("inf")))


def _builtin(value: Sequence[Value] | Mapping[str, Value]) -> Value:
    if isinstance(value, str):
        return str(value)
    return dict(value) if isinstance(value, Mapping) else list(value)


def _is_block(text: str) -> bool:
    """Whether a string consists of whole lines that can be written as they are."""
    has_plain_ends = text.endswith("\n") and not text.endswith("\n\n") and not text[0].isspace()
    return has_plain_ends and text.replace("\n", "").isprintable()
