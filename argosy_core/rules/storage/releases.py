"""Which versions of Ceph can serve one storage.  Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from .membership import Applicant
from .status import StorageStatus

#: How many major versions a server may be ahead of the others.
_AHEAD_MAX = 2
#: What a machine is told whose programs or kernel cannot use the storage's keys.
LACKS_AES256K = "the storage's keys are of the type aes256k, which needs Ceph 19.2.6, 20.2.4 or newer, and Linux 7.0"


def objections(status: StorageStatus | None, applicants: Sequence[Applicant]) -> Iterator[str]:
    """Why machines cannot join the storage that has this status; None for a new one.

    Any member may have to run a monitor one day, and the monitors refuse one that is older than they all are.
    """
    versions = {one.name: one.fitness.ceph for one in applicants if one.fitness.ceph}
    needed = max(versions.values(), default=0) if status is None else status.ceph
    for name, version in versions.items():
        if version < needed:
            yield f"{name}: it has Ceph {version}, and the other members have {needed}; upgrade its distribution"
        elif needed and version > needed + _AHEAD_MAX:
            yield f"{name}: its Ceph {version} is too new for the other members' {needed}; upgrade those first"
    if status is not None and status.has_aes256k:
        yield from (f"{one.name}: {LACKS_AES256K}" for one in applicants if not one.fitness.has_aes256k)
