"""Remembers which spelling of a password opens a repository; see ``argosy_core/rules/backups/passwords.py``."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping

from argosy_core.rules.backups import passwords

logger = logging.getLogger("argosy.backup")

WRONG = "wrong password"
_VARIABLE = "RESTIC_PASSWORD"
_REMEMBERED_MAX = 64
#: By address and password, the spelling that has worked.  Each wrong one costs half a second.
_found: dict[tuple[str, str], str] = {}


def remembered(environment: Mapping[str, str]) -> Mapping[str, str]:
    """Return the environment with the spelling that has last opened its repository."""
    found = None if passwords.EXACT in environment else _found.get(_key(environment))
    return environment if found is None else {**environment, _VARIABLE: found}


def search(environment: Mapping[str, str], opens: Callable[[Mapping[str, str]], bool]) -> bool:
    """After restic has refused the password, try each of its spellings, and return whether one works."""
    if passwords.EXACT in environment or _VARIABLE not in environment:
        return False
    for spelling in passwords.spellings(environment[_VARIABLE]):
        if opens({**environment, _VARIABLE: spelling}):
            if len(_found) >= _REMEMBERED_MAX:
                _found.clear()
            _found[_key(environment)] = spelling
            if invisible := passwords.about_invisible(spelling):
                logger.warning(
                    "warning: the repository's password has invisible characters (%s); "
                    "add the visible one with 'restic key add'",
                    invisible,
                )
            return True
    return False


def _key(environment: Mapping[str, str]) -> tuple[str, str]:
    return environment.get("RESTIC_REPOSITORY", ""), environment.get(_VARIABLE, "")
