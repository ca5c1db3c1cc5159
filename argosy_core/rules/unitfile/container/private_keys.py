"""``PrivateKey=``: a shipped file or a secret that is private, but always readable for its service.  Pure.

Only the machine knows the image's user and accounts, so it decides who gets the file just before the start.
"""

from __future__ import annotations

import posixpath
import stat
from collections.abc import Collection
from typing import Annotated, Literal, NamedTuple

import msgspec

#: The most private keys of one container.
PRIVATE_KEYS_MAX = 100
_FORM = '{"path": "/certs/server.key", "mode": "0600"}'
_Id = Annotated[int, msgspec.Meta(ge=0, lt=2**31)]


class PrivateKey(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The value of the key."""

    path: str  # in the container
    #: In octal digits.  Without it, the owner and the mode are those that ``File=`` or ``Secret=`` has given.
    mode: Annotated[str, msgspec.Meta(pattern="^0?[0-7]{3}$")] | None = None
    uid: _Id = 0
    gid: _Id = 0
    #: The ``USER[:GROUP]`` that the service changes to, if the container starts as root.
    reader: str = ""
    #: Who can read the file if the container starts as root, and has no such user.
    fallback: Literal["owner", "all"] = "owner"


class Access(NamedTuple):
    """The owner and the permissions of a file or folder."""

    uid: int
    gid: int
    mode: int


class Reader(NamedTuple):
    """The process that reads a key."""

    uid: int
    gid: int
    other_groups: Collection[int] = ()
    #: Whether it is root, with the capability to ignore permissions.
    reads_all: bool = False

    def can_read(self, file: Access) -> bool:
        """Return whether the kernel lets it read a file."""
        if self.reads_all:
            return True
        if file.uid == self.uid:
            return bool(file.mode & stat.S_IRUSR)
        if file.gid == self.gid or file.gid in self.other_groups:
            return bool(file.mode & stat.S_IRGRP)
        return bool(file.mode & stat.S_IROTH)

    def access_to(self, file: Access) -> Access:
        """Return the access of a file unchanged if this process can read it, and else make it the only reader."""
        if self.can_read(file):
            return file
        return Access(self.uid, self.gid, file.mode & stat.S_IRWXU | stat.S_IRUSR)


def take(keys: list[PrivateKey], value: str) -> None:
    """Add a key to those of a container; raises ``ValueError``."""
    if len(keys) >= PRIVATE_KEYS_MAX:
        raise ValueError(f"private_keys_max: a container has at most {PRIVATE_KEYS_MAX} private keys")
    try:
        key = msgspec.json.decode(value, type=PrivateKey)
    except msgspec.DecodeError as error:
        raise ValueError(f"expected an object like {_FORM}: {error}") from None
    if not key.path.startswith("/") or key.path != posixpath.normpath(key.path) or "\0" in key.path:
        raise ValueError(f"{key.path[:80]!r} is not an absolute path without . and ..")
    if key.mode is None and (key.uid or key.gid):
        raise ValueError("uid and gid need a mode")
    keys.append(key)


def keeps_capability(name: str, added: Collection[str], dropped: Collection[str]) -> bool:
    """Return whether root in a container has one of the engine's default capabilities, such as ``SETUID``."""
    spellings = {name, f"CAP_{name}", "ALL"}
    return spellings.isdisjoint(map(str.upper, dropped)) or not spellings.isdisjoint(map(str.upper, added))
