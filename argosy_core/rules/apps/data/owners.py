"""Chooses the owner of a mounted folder or file, so that a service can write where it could on its author's computer.

The owner of a checkout is an accident, and one that was chosen with ``chown`` stays.  Pure.

The client chooses, and writes numbers into the release. A machine that decided at each start would see only one of the
services, could not tell a new volume from an old one, and could not warn in the plan. The live release's numbers stay
until its units restart anyway, so that another checkout restarts no service.
"""

from __future__ import annotations

import stat
from collections.abc import Collection, Sequence
from typing import NamedTuple

from ...unitfile.container.private_keys import Access

_READ = stat.S_IROTH | stat.S_IXOTH
_WRITE = stat.S_IWOTH
#: What a shipped file has by default.
SHIPPED = Access(0, 0, 0o644)


class User(NamedTuple):
    """The process of a service that mounts a path."""

    service: str
    uid: int
    #: Its primary group comes first.
    groups: Sequence[int]
    writes: bool = True
    #: Whether it is root, with the capability to ignore permissions.
    overrides: bool = False

    def rights(self, entry: Access) -> int:
        """The three bits of a mode that apply to it."""
        if self.overrides:
            return _READ | _WRITE
        shift = 6 if entry.uid == self.uid else 3 if entry.gid in self.groups else 0
        return entry.mode >> shift & (_READ | _WRITE)

    def can_write(self, entry: Access) -> bool:
        """Whether the mode of a file or folder lets it write."""
        return bool(self.rights(entry) & _WRITE)


class Handover(NamedTuple):
    """Gives what belongs to the checkout's owner in an imported folder to its only writer."""

    checkout_uid: int
    heir: User
    users: Sequence[User]

    def applied(self, entry: Access) -> Access:
        """The access of an entry in the volume.  Its group stays, since a process that nobody knows may read by it."""
        if entry.uid != self.checkout_uid or self.heir.can_write(entry):
            return entry
        given = entry._replace(uid=self.heir.uid)
        helps = self.heir.rights(given) & ~self.heir.rights(entry)
        harms = any(user.rights(entry) & ~user.rights(given) & _READ for user in self.users)
        return given if helps and not harms else entry


def writers_of(users: Collection[User]) -> list[User]:
    """The writers to which permissions apply."""
    return [user for user in users if user.writes and not user.overrides]


def only_writer(users: Collection[User]) -> User | None:
    """One of those writers, if they all have the same user, and that is not root."""
    writers = writers_of(users)
    return writers[0] if len({user.uid for user in writers}) == 1 and writers[0].uid else None


def heir_of(original: Access, checkout_uid: int, users: Collection[User]) -> User | None:
    """The writer that gets an empty folder or a file: the only one, or the one that has it on the author's computer."""
    writers = writers_of(users)
    if original.uid != checkout_uid or not original.mode & stat.S_IWUSR or any(not user.uid for user in writers):
        return None
    return only_writer(users) or next((user for user in writers if user.uid == original.uid), None)


def access_of_file(original: Access, checkout_uid: int, users: Collection[User]) -> Access:
    """The access of the copy that the writers of a single file share.  All users can read it."""
    heir = only_writer(users) and heir_of(original, checkout_uid, users)
    if heir:
        return Access(heir.uid, heir.groups[0], SHIPPED.mode)
    writers = writers_of(users)
    able = [user for user in writers if user.can_write(original)]
    mode = SHIPPED.mode if all(user.uid == original.uid for user in able) else original.mode & 0o777 | SHIPPED.mode
    kept = original._replace(mode=mode)
    helps = any(user.uid for user in able)
    harms = any(user.can_write(SHIPPED) and not user.can_write(kept) for user in writers)
    return kept if helps and not harms else SHIPPED
