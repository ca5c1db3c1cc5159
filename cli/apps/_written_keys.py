"""Reads ``x-argosy.keys`` from Compose files as they are written, for projects that Compose cannot print that way.

It cannot if a variable stands in the path of an included file. Older versions also fail on many other variables.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import yaml

from fleet.compose.model import EXTENSION

from ._written_services import listed, merged


def written_keys(files: Iterable[Path]) -> dict[str, list[str]]:
    """Return each service's entries in the order of the files. This follows neither ``include`` nor ``extends``."""
    found: dict[str, list[str]] = {}
    for file in files:
        with suppress(OSError, yaml.YAMLError, RecursionError):
            document = yaml.load(file.read_bytes(), yaml.BaseLoader)  # noqa: S506 - it builds no objects
            for name, service in merged(merged(document).get("services")).items():
                keys = merged(merged(service).get(EXTENSION)).get("keys")
                found.setdefault(name, []).extend(key for key in listed(keys) if isinstance(key, str))
    return found
