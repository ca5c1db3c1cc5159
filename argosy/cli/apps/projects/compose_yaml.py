"""Reads the YAML that Docker Compose prints, which leaves unquoted some text that YAML 1.1 gives a type."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec
import yaml

if TYPE_CHECKING or not yaml.__with_libyaml__:
    from yaml import SafeLoader
else:  # It is ten times as fast.
    from yaml import CSafeLoader as SafeLoader


class _Loader(yaml.SafeLoader):
    yaml_implicit_resolvers: dict[str | None, object] = {}


#: How Compose prints what is not text.  It quotes text of these forms.
_FORMS = {"null": "null", "bool": "true|false", "int": r"-?\d{1,20}", "float": r"-?\d{1,21}(\.\d+)?(e[-+]\d\d)?"}
for _tag, _form in _FORMS.items():
    _Loader.add_implicit_resolver(f"tag:yaml.org,2002:{_tag}", re.compile(f"({_form})$", re.ASCII), None)


class _FastLoader(SafeLoader):
    yaml_implicit_resolvers = _Loader.yaml_implicit_resolvers


def to_json(printed: bytes) -> bytes:
    """The same document as JSON; raises ``ValueError``."""
    try:
        return msgspec.json.encode(_load(printed))
    except (yaml.YAMLError, TypeError) as error:
        raise ValueError(str(error)) from None


def has_key(written: bytes, name: str) -> bool:
    """Return whether a file has a value for a top-level key, whatever tags it uses. Raise ``ValueError``."""
    try:
        documents = [node for node in yaml.compose_all(written, SafeLoader) if isinstance(node, yaml.MappingNode)]
    except yaml.YAMLError as error:
        raise ValueError(str(error)) from None
    return any(key.value == name and value.value for document in documents for key, value in document.value)


def _load(printed: bytes) -> object:
    """Try libyaml first. It refuses some of what Compose prints, such as a block of text that begins with a tab."""
    with suppress(yaml.YAMLError):
        return yaml.load(printed, _FastLoader)  # noqa: S506 - a SafeLoader
    return yaml.load(printed, _Loader)  # noqa: S506 - likewise
