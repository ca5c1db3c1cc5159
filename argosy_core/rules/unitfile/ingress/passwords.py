"""The users of ``password-secret=``, in the format of ``htpasswd``."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from kernel.util.text import encoding_of

from ..secrets import secret_of

USERS_MAX = 1000
#: Each user, and the hash of its password.
Users = tuple[tuple[str, str], ...]
#: Joins secrets in the route of a preview, which then admits only the lines that they have in common.
_AND = "+"
_USER = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.@+-]{0,99}")
#: What crypt(3) checks within a tenth of a second, during which a thread of HAProxy serves nobody else.
_HASH = re.compile(
    r"\$2[aby]\$(0[4-9]|10)\$[./A-Za-z0-9]{53}"
    r"|\$[56]\$(rounds=[1-9][0-9]{3,4}\$)?[./A-Za-z0-9]{1,16}\$[./A-Za-z0-9]{43,86}"
)
_FORM = "USER:HASH with bcrypt up to cost 10 or SHA-crypt, as 'htpasswd -nB USER' prints it"


def users_in(value: bytes) -> Users:
    """Read a secret; raises a ``ValueError`` that repeats nothing of it."""
    users: dict[str, str] = {}
    text = value.decode(encoding_of(value), "replace").replace("\ufeff", "")  # Comments may be in any encoding.
    for number, line in enumerate(map(str.strip, re.split(r"\r\n?|\n", text)), 1):
        if line and not line.startswith("#"):
            user, _, hashed = line.partition(":")
            if not _USER.fullmatch(user) or not _HASH.fullmatch(hashed):
                raise ValueError(f"line {number} is not {_FORM}")
            users.setdefault(user, hashed)
    if not 0 < len(users) <= USERS_MAX:
        raise ValueError(f"it needs 1 to {USERS_MAX} lines of {_FORM}")
    return tuple(users.items())


def secrets_in(name: str) -> tuple[str, ...]:
    """Return the secrets that a value of ``password-secret=`` names."""
    return tuple(name.split(_AND))


def joined(names: Iterable[str]) -> str:
    """Return the value of ``password-secret=`` that admits only those whom all of these values admit."""
    return _AND.join(sorted({secret for name in names for secret in secrets_in(name)}))


def users_or_problem(name: str, secrets: Mapping[str, bytes]) -> Users | str:
    """The users of a value of ``password-secret=``, or why they are unknown."""
    lists = []
    for secret in secrets_in(name):
        found = _of_secret(secret, secrets)
        if isinstance(found, str):
            return found
        lists.append(found)
    first, *others = lists
    common = set(first).intersection(*others)
    return tuple(user for user in first if user in common)


def _of_secret(name: str, secrets: Mapping[str, bytes]) -> Users | str:
    secret = secret_of(name)
    if name not in secrets:
        again = "" if name == secret else ", and deploy the application"
        return f"the secret {secret} is missing; run 'htpasswd -nB USER | argosy secret set {secret}'{again}"
    try:
        return users_in(secrets[name])
    except ValueError as error:
        return f"the secret {secret}: {error}"
