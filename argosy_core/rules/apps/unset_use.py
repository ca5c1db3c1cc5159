"""A place in a Compose file at which a variable has left a gap."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from .records import UNSET_CHARS_MAX

ENVIRONMENT = "environment"
KEYS = "x-argosy.keys"
USER = "user"


class UnsetUse(Struct, frozen=True, omit_defaults=True):
    """Unset variables in one key of a service.  In its keys and its user, empty variables count too."""

    #: As in the name of its unit.
    service: str
    key: str
    variables: tuple[str, ...] = ()
    #: The entry of ``environment``.  Without one, ``variables`` has optional environment files that are missing.
    entry: str = ""
    #: Whether a variable seems to be a password itself, and not only to stand beside one.
    is_password: bool = False
    #: Whether the variables have left their defaults instead of a gap.
    has_default: bool = False


def to_record(uses: Iterable[UnsetUse]) -> str:
    """Return the names that a release stores, so that the next one knows which variables had no value before."""
    names = " ".join(sorted({name for use in uses if use.key not in (KEYS, USER) for name in use.variables}))
    return names if len(names) <= UNSET_CHARS_MAX else names[:UNSET_CHARS_MAX].rpartition(" ")[0]
