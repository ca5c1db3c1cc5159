"""The identity of a running unit: its token, and the keys that it may read and write (``Keys=``).

A machine makes the token when it starts the unit, and stores only its digest, in the unit's state.  So any
voter can check a token, and a machine can make tokens only for units that are placed on it.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
lazy import hmac

#: The maximum number of entries in a unit's ``Keys=``.
KEYS_MAX = 100
#: The token's file in the unit's credentials directory; it is hidden, so that a listing shows only secrets.
TOKEN_FILE = ".argosy-token"  # noqa: S105 - a file's name
_PREFIX = "argosy-unit."
_ACCEPTED = (
    "KEY read or KEY write, optionally followed by the word prefix, and separated by commas: "
    "/config/ read, /services/api/ write, traefik read prefix"
)
#: How a key begins that has a leading slash on every machine: with one, or with the specifier of a path.
_ROOTED = re.compile("/|%[CDELSTVdfhst]")


@dataclass(frozen=True, slots=True)
class KeyRight:
    """One entry of ``Keys=``: a key and all keys below it, or all keys that begin with a prefix."""

    key: str  # a prefix as it is written; any other key without a trailing slash, so the root is empty
    may_write: bool = False  # besides reading
    is_prefix: bool = False

    @property
    def prefix(self) -> str:
        """The beginning of all its keys, other than :attr:`key` itself."""
        return self.key if self.is_prefix else f"{self.key}/"

    def includes(self, other: KeyRight) -> bool:
        """Return whether this entry allows all that another one does."""
        has_range = other.prefix.startswith(self.prefix)
        has_key = other.key in ("", self.key) or other.key.startswith(self.prefix)
        return has_range and has_key and (self.may_write or not other.may_write)


def newly_named(rights: Iterable[KeyRight], earlier: Iterable[KeyRight]) -> list[str]:
    """Return, for people, the keys of the entries that reach beyond all earlier ones. Write access does not count."""
    known = [replace(right, may_write=True) for right in earlier]
    added = (right for right in rights if not any(old.includes(right) for old in known))
    return list(dict.fromkeys(f"{right.key}..." if right.is_prefix else right.prefix for right in added))


def check_key(key: str) -> str:
    """Return a key with a leading slash that a unit file may name; raises ``ValueError`` for any other."""
    if not key.startswith("/"):
        raise ValueError(f"{key!r} is not a key of the store like /services/api")
    return _check_any_key(key)


def _check_any_key(key: str) -> str:
    if not key or "//" in key:
        raise ValueError(f"{key!r} is not a key of the store like /services/api")
    if key.startswith("/_"):
        raise ValueError("keys that start with /_ are Argosy's own")
    return key


def parse_keys(value: str, expand: Callable[[str], str]) -> list[KeyRight]:
    """The entries of one ``Keys=``; raises ``ValueError``."""
    found = []
    for entry in value.split(","):
        match entry.split():
            case [key, "read" | "write" as access]:
                found.append(KeyRight(_check_any_key(expand(key)).rstrip("/"), access == "write"))
            case [key, "read" | "write" as access, "prefix"]:
                found.append(KeyRight(_check_any_key(expand(key)), access == "write", is_prefix=True))
            case _:
                raise ValueError(f"{entry.strip()!r} is not {_ACCEPTED}")
    return found


def has_bare_keys(value: str) -> bool:
    """Return whether a valid ``Keys=`` has a prefix, or a key that may lack the leading slash."""
    entries = filter(None, map(str.split, value.split(",")))
    return any(words[2:] or not _ROOTED.match(words[0]) for words in entries)


def about_wildcards(rights: Iterable[KeyRight]) -> list[str]:
    """Warn of each entry with ``*``, which is valid in a key, but was probably meant as a wildcard."""
    return [
        f"{right.key} names a key with a literal *; {_instead_of_wildcard(right)}"
        for right in rights
        if "*" in right.key
    ]


def _instead_of_wildcard(right: KeyRight) -> str:
    start = right.key.partition("*")[0]
    if not start:
        return "there are no wildcards, so name the keys"
    if start.endswith("/"):
        return f"write {start} for all keys below that"
    return f"write '{start} {'write' if right.may_write else 'read'} prefix' for all keys that begin with that"


def make_token(machine: str, unit: str, secret: str) -> str:
    """The token of a unit on a machine, by the machine's id; ``secret`` is random and without a dot."""
    return f"{_PREFIX}{machine}.{unit}.{secret}"


def token_hash(token: str) -> str:
    """The digest of a token, which is stored."""
    return hashlib.sha256(token.encode()).hexdigest()


def is_token(token: str, stored: object) -> bool:
    """Whether ``stored`` is the digest of this token."""
    return type(stored) is str and hmac.compare_digest(token_hash(token).encode(), stored.encode())


def holder(token: str) -> tuple[str, str] | None:
    """The machine and the unit that a token names, without verifying it; None if the string is not a token."""
    if not token.startswith(_PREFIX):
        return None
    machine, _, rest = token.removeprefix(_PREFIX).partition(".")
    unit, _, secret = rest.rpartition(".")
    return (machine, unit) if machine and unit and secret else None
