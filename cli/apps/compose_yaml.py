"""Reads the YAML that Docker Compose prints, which leaves unquoted some text that YAML 1.1 gives a type."""

from __future__ import annotations

import re

import msgspec
import yaml


class _Loader(yaml.SafeLoader):
    pass


for _tag in ("value", "merge", "timestamp"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_tag}", _Loader.construct_yaml_str)
_Loader.add_implicit_resolver("tag:yaml.org,2002:float", re.compile(r"-?\de[-+]\d+$"), "-0123456789")


def to_json(printed: bytes) -> bytes:
    """The same document as JSON; raises ``ValueError``."""
    try:
        return msgspec.json.encode(yaml.load(printed, _Loader))  # noqa: S506 - a SafeLoader
    except (yaml.YAMLError, TypeError) as error:
        raise ValueError(str(error)) from None
