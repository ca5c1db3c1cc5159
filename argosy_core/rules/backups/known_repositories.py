"""What a cluster remembers of the addresses that it has backed up to.  Pure.

The mount point of an absent share looks like a place where no backup was ever made.  A new repository there would take
all further backups onto the root disk, so the cluster creates one only at an address that is new to it.

Only commands create repositories, because a service runs unattended, and on an agent it cannot read these records.
Another repository at a known address only causes a warning, because people rotate disks.
"""

from __future__ import annotations

import hashlib
import posixpath
import re

from ..records import Record, key_of
from ..url_passwords import without_password

#: :class:`KnownRepository` by a hash of its address.
REPOSITORIES = b"/_argosy/repositories/"
#: The most addresses that are remembered.  Beyond that, the oldest record gives way.
REPOSITORIES_MAX = 10_000


class KnownRepository(Record, frozen=True, omit_defaults=True):
    """An address that has had a repository."""

    #: restic's id of the repository that each machine saw last.  A directory may be another one on each machine.
    ids: dict[str, str] = {}

    def is_replaced_by(self, repository_id: str, machine: str) -> bool:
        """Return whether a machine now sees another repository at this address."""
        expected = [self.ids[machine]] if machine in self.ids else list(self.ids.values())
        return bool(repository_id and expected) and repository_id not in expected


def key_of_address(address: str) -> bytes:
    """Return the key of an address's record, which depends neither on its credentials nor on its spelling."""
    place = without_password(address).replace("***@", "")
    place = re.sub(r"^local:|(?<=^s3:)https://", "", place)
    return key_of(REPOSITORIES, hashlib.sha256(posixpath.normpath(place).encode()).hexdigest()[:32])


def about_missing(address: str, error: str) -> str:
    """Return the error for a known address at which no repository could be opened.

    It begins with restic's error, because a notification quotes only such a line of a backup's log.
    """
    if address.startswith(("/", "local:")):
        advice = "check that its share or disk is mounted"
    else:
        advice = "check that its server answers, and that the bucket or directory still exists"
    return (
        f"{error.rstrip('.')}. This cluster has backed up to {without_password(address)} before, so it creates no new "
        f"repository there: {advice}. To begin an empty one, run the backup command with --new-repository"
    )


def about_replaced(address: str) -> str:
    """Return the warning for a known address that has another repository than before."""
    return (
        f"{without_password(address)} is another repository than at the last backup; that is expected if you rotate "
        "disks, and otherwise check what is mounted or stored there"
    )
