"""Remembers the name with which an agent joined, because the machine's host name may change afterwards.

It has a file of its own: earlier versions reject a ``host.json`` with a key that they do not know.
"""

from __future__ import annotations

import logging
from pathlib import Path

from kernel.util import presence
lazy from transport import tls

logger = logging.getLogger("argosy.host")

_FILE = "agent-name"


def saved_name(folder: Path) -> str:
    """Return the name of the agent that owns a data directory, or an empty string if none is known."""
    try:
        return (folder / _FILE).read_text().strip() if presence.exists(folder / "host.json") else ""
    except OSError, UnicodeError:
        return ""


def save_name(folder: Path, name: str) -> bool:
    """Remember an agent's name, and return whether that has changed anything. A full disk does not stop the host."""
    if saved_name(folder) == name:
        return False
    try:
        tls.write_private(folder / _FILE, f"{name}\n".encode())
    except OSError as error:
        logger.warning("%s could not be written: %s", folder / _FILE, error.strerror)
        return False
    return True
