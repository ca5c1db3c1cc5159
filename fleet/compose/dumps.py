"""``x-argosy.dump``: the command whose output a backup saves instead of a volume's files."""

from __future__ import annotations

from .context import Context, Unit
from .model import EXTENSION
from .passwords import Passwords

_ORIGIN = f"{EXTENSION}.dump"


def translate(context: Context, unit: Unit, passwords: Passwords) -> None:
    """Add the dump command of a service.  A shell runs a string, as in a health check."""
    extension = unit.service.extension
    text = unit.text
    if not extension.dump and not extension.dump_of:
        return
    words = ["/bin/sh", "-c", extension.dump] if isinstance(extension.dump, str) else extension.dump
    if not context.source.is_upgraded:
        text.refuse(_ORIGIN, "needs Argosy 0.4.0 on all machines; finish the upgrade first")
    elif any(passwords.spans_of_words(words)):
        text.refuse(
            _ORIGIN,
            "contains a password, which the unit file would show; use an environment variable of the container, "
            "written as $$NAME",
        )
    else:
        text.add_words(_ORIGIN, "X-Argosy.DumpCommand", words if extension.dump else [])
        text.add(f"{EXTENSION}.dump_of", "X-Argosy.DumpOf", extension.dump_of)
