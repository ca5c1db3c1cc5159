"""Reads the YAML that Docker Compose prints, which leaves unquoted some text that YAML 1.1 gives a type."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import msgspec
import yaml

if TYPE_CHECKING or not yaml.__with_libyaml__:
    from yaml import SafeLoader
else:  # It is ten times as fast.
    from yaml import CSafeLoader as SafeLoader


class _Loader(SafeLoader):
    yaml_implicit_resolvers: dict[str | None, object] = {}


#: How Compose prints what is not text.  It quotes text of these forms.
_FORMS = {"null": "null", "bool": "true|false", "int": r"-?\d{1,20}", "float": r"-?\d{1,21}(\.\d+)?(e[-+]\d\d)?"}
for _tag, _form in _FORMS.items():
    _Loader.add_implicit_resolver(f"tag:yaml.org,2002:{_tag}", re.compile(f"({_form})$", re.ASCII), None)


def to_json(printed: bytes) -> bytes:
    """The same document as JSON; raises ``ValueError``."""
    try:
        return msgspec.json.encode(yaml.load(printed, _Loader))  # noqa: S506 - a SafeLoader
    except (yaml.YAMLError, TypeError) as error:
        raise ValueError(str(error)) from None
