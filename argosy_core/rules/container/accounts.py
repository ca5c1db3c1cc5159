"""Finds the ids of a container's user in the accounts of its image, as the engine does.  Pure."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

from ..images.port import Account

#: The bytes that are read of /etc/passwd or /etc/group.
ACCOUNTS_BYTES_MAX = 1024 * 1024
#: The most supplementary groups of an account.
_GROUPS_MAX = 100


def is_root(user: str) -> bool:
    """Whether ``USER[:GROUP]`` is root in any image."""
    return user.partition(":")[0] in ("", "0", "root")


def account_of(user: str, read: Callable[[str], str]) -> Account | None:
    """The ids of ``USER[:GROUP]`` with its supplementary groups; None if the image lacks a name."""
    read = cache(read)
    try:
        uid, gid = ids_of(user, read)
    except OSError:
        return None
    entry = None if ":" in user else _entry(read("/etc/passwd"), user, 4)
    if entry is None:
        return Account(uid, gid)
    rows = (line.split(":") for line in read("/etc/group").split("\n"))
    groups = [int(row[2]) for row in rows if len(row) == 4 and _is_id(row[2]) and entry[0] in row[3].split(",")]
    return Account(uid, gid, tuple(groups[:_GROUPS_MAX]))


def ids_of(user: str, read: Callable[[str], str]) -> tuple[int, int]:
    """The ids of ``USER[:GROUP]``; ``read`` gives a file of the container.  Raises ``OSError`` for an unknown name."""
    name, _, group = user.partition(":")
    name = name or "0"
    account = _entry(read("/etc/passwd"), name, 4)
    if account is None and not _is_id(name):
        raise OSError(f"the image has no user {name}")
    uid, gid = (int(account[2]), int(account[3])) if account else (int(name), 0)
    if not group or _is_id(group):
        return uid, int(group or gid)
    entry = _entry(read("/etc/group"), group, 3)
    if entry is None:
        raise OSError(f"the image has no group {group}")
    return uid, int(entry[2])


def _is_id(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= 10 and int(text) < 2**31


def _entry(text: str, wanted: str, count: int) -> list[str] | None:
    """The first ``count`` fields of the line with this name or id."""
    for line in text.split("\n"):
        fields = line.split(":")[:count]
        if len(fields) == count and all(map(_is_id, fields[2:])) and wanted == fields[2 if _is_id(wanted) else 0]:
            return fields
    return None
