"""Fixes the versions of the secrets that the units of an application use."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from actors.operator.arguments import UnitFile
from actors.operator.verbs import file as file_verbs
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.directives.files import SECRET_VERSION_KEY
from argosy_core.rules.unitfile.draft import MachineSpecifiers

from ..session import ClientSession, warn
from .parts import with_lines

#: With the default one, it shows which names depend on the machine.
_OTHER_MACHINE = MachineSpecifiers("1" * 32, "other", "1" * 32)


def pin_secrets(
    session: ClientSession,
    files: list[UnitFile],
    application: str,
    dry_run: bool,
    values: Mapping[str, bytes] | None = None,
) -> list[UnitFile]:
    """The files with the current version of each of their secrets; exits if a secret does not exist.

    ``values``: by the secrets' names in the cluster; they are set first.  A dry run stores nothing, and returns the
    same files.
    """
    given = values or {}
    wanted = dict.fromkeys(given)
    versions: dict[str, str] = {}

    def note(unit: str, text: str) -> list[str]:
        fixed, varying = _secrets_of(unit, text)
        wanted.update(dict.fromkeys(fixed))
        if varying and dry_run:
            warn(f"{unit}: the name of a secret depends on the instance or machine, so no release fixes its version")
        return []

    def lines(unit: str, text: str) -> list[str]:
        return [f"{SECRET_VERSION_KEY}={versions[name]}" for name in _secrets_of(unit, text)[0]]

    for file in files:
        with_lines(file, "secrets", partial(note, file.name))
    verb = file_verbs.PLAN_SECRET if dry_run else file_verbs.PIN_SECRET
    for name in sorted(wanted, key=lambda name: name in given):  # one that is missing is found before any is set
        versions[name] = session.fetch(verb.query(application, name, given.get(name)))
    return [with_lines(file, "secrets", partial(lines, file.name)) for file in files]


def _secrets_of(unit: str, text: str) -> tuple[list[str], bool]:
    """The secrets that are the same for all instances and machines, and whether there are others."""
    if "ecret" not in text:  # also --secret in PodmanArgs=
        return [], False
    try:
        name = names.parse(unit)
        found = parser.used_secrets(parser.load(name.full, marked(text))[0])
        if "%" not in text:
            return found, False
        other = name.full.replace("@", "@2", 1) if name.is_template else name.full
        elsewhere = parser.used_secrets(parser.load(other, marked(text), _OTHER_MACHINE)[0])
    except ValueError:  # a timer, or a file that the host refuses
        return [], False
    return [one for one in found if one in elsewhere], found != elsewhere
