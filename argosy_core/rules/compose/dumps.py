"""``x-argosy.dump``: the command whose output a backup saves instead of a volume's files."""

from __future__ import annotations

import re

from ..unitfile.variables import NAME
from .context import Context, Unit
from .model import EXTENSION
from .passwords import Passwords
from .private_variables import PrivateVariables
lazy from ..backups import dump_checks

_ORIGIN = f"{EXTENSION}.dump"
_NO_COMPRESSION = "restic compresses the dump anyway, and can deduplicate it only if it is not compressed"
_ABOUT_PIPE = f"has a pipe, and fails if any program in it fails; {_NO_COMPRESSION}"
_ABOUT_UNCHECKED_PIPE = (
    "has a pipe in which a failure would not be noticed, so backups save the files too; "
    f"remove the pipe, or use 'set -o pipefail' in the shell that runs it, such as bash; {_NO_COMPRESSION}"
)
#: A value of which a shell interprets no character.
_PLAIN_VALUE = re.compile(r"[\w./:@+,=-]+")
#: Quotes, escapes and here-documents, in which a shell may not expand a variable.
_PREVENTS_EXPANSION = re.compile(r"['\\]|<<")


def translate(context: Context, unit: Unit, passwords: Passwords, private: PrivateVariables) -> None:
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
        if isinstance(extension.dump, str):
            words = [*words[:-1], _with_references(unit, extension.dump, private)]
        text.add_words(_ORIGIN, "X-Argosy.DumpCommand", words if extension.dump else [])
        text.add(f"{EXTENSION}.dump_of", "X-Argosy.DumpOf", extension.dump_of)
        if dump_checks.has_pipe(words):
            text.warn(_ORIGIN, _ABOUT_PIPE if dump_checks.checked(words).is_reliable else _ABOUT_UNCHECKED_PIPE)


def _with_references(unit: Unit, script: str, private: PrivateVariables) -> str:
    """Return a script that reads private values from its container's variables, where that means the same."""
    if _PREVENTS_EXPANSION.search(script):
        return script
    copied = {script[start:end] for (start, end), _ in private.copies_in(unit.name, script)}
    references = {
        value: f"${{{name}}}"
        for name, value in unit.service.environment.items()
        if value and value in copied and _PLAIN_VALUE.fullmatch(value) and NAME.fullmatch(name)
    }
    if not references:
        return script
    longest_first = sorted(references, key=len, reverse=True)
    values = "|".join(map(re.escape, longest_first))
    # The name of a variable that the script already refers to must stay, even if it equals a value.
    return re.sub(rf"\$\{{?\w+|{values}", lambda found: references.get(found[0], found[0]), script)
