"""Reads unit files from the operator's disk."""

from __future__ import annotations

from pathlib import Path

from actors.operator.arguments import DropIn, UnitFile

from ..session import USAGE, die


def read_file(path: str) -> UnitFile:
    """A unit file, and its drop-ins in ``PATH.d``, as hosts take them."""
    parts = sorted(Path(f"{path}.d").glob("*.conf"))
    return UnitFile(Path(path).name, _text(path), path, [DropIn(str(part), _text(str(part))) for part in parts])


def _text(path: str) -> str:
    try:
        return Path(path).read_text()
    except (OSError, UnicodeDecodeError) as error:
        reason = getattr(error, "strerror", None) or "not text in UTF-8"
        die(f"{path}: {reason}", USAGE)
