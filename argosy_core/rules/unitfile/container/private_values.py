"""The secret in which a Compose service keeps the values of its variables that are not written in its file.  Pure.

It is one JSON object for all of them, so that a long ``env_file`` costs one secret. Each variable keeps its line in the
unit file, with a placeholder for its value.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

import msgspec

from ...version import sort_key
from ..secrets import secret_of

TARGET = "ARGOSY_ENV"
_SUFFIX = ".private-env"
_FIRST_VERSION = "0.12.0"
_PLACEHOLDER = re.compile(r"\{\{" + TARGET + r"\.(\w+)\}\}")


def secret_name(service: str) -> str:
    """Return the name of a service's secret within its application."""
    return service + _SUFFIX


def is_their_secret(stored_name: str) -> bool:
    """Return whether a stored secret, or a version of one, holds the private values of a service."""
    return secret_of(stored_name).endswith(_SUFFIX)


def setting(secret: str) -> str:
    """Return the value of ``Secret=`` that gives a container its private values."""
    return f"{secret},type=values,target={TARGET}"


def readable_by(version: str, text: str) -> str:
    """Return a unit file in a form that a client of this version can parse, but that must not be run.

    A client parses the live files to find their routes, also in the deployment that precedes a downgrade.
    """
    if sort_key(version) >= sort_key(_FIRST_VERSION):
        return text
    return text.replace(setting(""), f",type=env,target={TARGET}")


def dump(values: Mapping[str, str]) -> bytes:
    """Return the content of the secret, in a form that can be edited after ``app convert``."""
    return msgspec.json.format(msgspec.json.encode(values, order="sorted")) + b"\n"


def load(secret: str, content: bytes) -> dict[str, str]:
    """Return the values in a secret of ``type=values``. Raise ``ValueError``, which shows none of them."""
    try:
        return msgspec.json.decode(content, type=dict[str, str])
    except msgspec.DecodeError, UnicodeDecodeError:
        raise ValueError(f"secret {secret} is not a JSON object of strings, so it cannot have type=values") from None


def filled(text: str, values: Mapping[str, str]) -> str:
    """Return a text with these values in place of their placeholders."""
    return _PLACEHOLDER.sub(lambda found: values.get(found[1], found[0]), text)
