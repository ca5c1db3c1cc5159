"""``x-argosy.dump``: the command whose output a backup saves instead of a volume's files."""

from __future__ import annotations

from ..backups import dump_checks
from .context import Context, Unit
from .model import EXTENSION
from .passwords import Passwords

_ORIGIN = f"{EXTENSION}.dump"
_NO_COMPRESSION = "restic compresses the dump anyway, and can deduplicate it only if it is not compressed"
_ABOUT_PIPE = f"has a pipe, and fails if any program in it fails; {_NO_COMPRESSION}"
_ABOUT_UNCHECKED_PIPE = (
    "has a pipe in which a failure would not be noticed, so backups save the files too; "
    f"remove the pipe, or use 'set -o pipefail' in the shell that runs it, such as bash; {_NO_COMPRESSION}"
)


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
        if dump_checks.has_pipe(words):
            text.warn(_ORIGIN, _ABOUT_PIPE if dump_checks.checked(words).is_reliable else _ABOUT_UNCHECKED_PIPE)
