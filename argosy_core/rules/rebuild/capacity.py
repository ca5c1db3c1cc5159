"""Whether new machines have the programs and the space for a rebuild.  Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from msgspec import Struct

from ..programs import HAPROXY, LEGO
from ..storage.cluster import OVERHEAD_BYTES, USABLE_SHARE
from ..storage.membership import DEFAULT_SIZE_MAX, GIB, SIZE_MIN, SPARE_BYTES
from ..storage.volumes import DEFAULT_SIZE
from ..wording import format_size


class NewMachine(Struct, frozen=True):
    """A machine of the new cluster."""

    name: str
    is_voter: bool
    #: free bytes beside its data directory, where a storage file goes; None if it has not reported them
    free: int | None
    free_for_volumes: int | None  # on all the disks that it uses
    has_engine: bool
    programs: tuple[str, ...] | None  # None if it does not report them
    cannot_mount: str  # why it cannot use replicated volumes
    metadata: dict[str, str] = {}


def missing_programs(
    machines: Sequence[NewMachine],
    needs_engine: bool,
    needs_ingress: bool,
    needs_storage: bool,
    needs_lego: bool = False,
) -> Iterator[str]:
    """Say which programs must be installed first."""
    if needs_engine and not any(machine.has_engine for machine in machines):
        yield "no machine runs Docker; 'argosy machine add --docker' installs it"
    if needs_ingress and _all_lack(machines, HAPROXY.name):
        yield "no machine has HAProxy, which the ingress needs; install the package haproxy"
    if needs_lego and _all_lack(machines, LEGO.name):
        yield "no machine has lego, which orders the wildcard certificates; install the package lego"
    for machine in machines:
        if needs_storage and machine.is_voter and machine.cannot_mount:
            yield f"{machine.name}: {machine.cannot_mount}; 'argosy machine add --storage' installs Ceph"


def _all_lack(machines: Sequence[NewMachine], program: str) -> bool:
    return all(machine.programs is not None and program not in machine.programs for machine in machines)


def room_for(volumes: Sequence[int]) -> int:
    """Return the least room that volumes with so many bytes take in the replicated storage."""
    return sum(max(size, DEFAULT_SIZE) for size in volumes)


def storage_size(machines: Sequence[NewMachine], volumes: Sequence[int], former: int, local: int = 0) -> int:
    """Return the size of each voter's storage file; raises ``ValueError`` if the volumes cannot fit.

    It is the ``former`` size if the machines have the space, and otherwise the default, or more if the volumes need it.
    ``local`` is the size of the largest volume that is not replicated, for which each voter keeps room.
    """
    needed = max(SIZE_MIN, math.ceil((room_for(volumes) / USABLE_SHARE + OVERHEAD_BYTES) / GIB) * GIB)
    known = [(machine.free, machine.name) for machine in machines if machine.is_voter and machine.free is not None]
    if not known:  # enabling the storage checks the space again
        return max(needed, former)
    free, name = min(known)
    available = free - SPARE_BYTES - local - max(volumes, default=0)  # a volume is staged on the local disk
    if needed > available:
        raise ValueError(
            f"the replicated storage needs {format_size(needed + free - available)} on each voter, and "
            f"{name} has {format_size(free)} free; add disks with 'argosy storage enable --device'"
        )
    if needed <= former <= available:
        return former
    return max(needed, min(DEFAULT_SIZE_MAX, available // 2) // GIB * GIB)


def check_room(room: int, volumes: Sequence[int]) -> None:
    """Raise ``ValueError`` unless the volumes fit into an existing storage."""
    if room_for(volumes) > room:
        raise ValueError(
            f"the volumes need {format_size(room_for(volumes))}, and the replicated storage has room for "
            f"{format_size(room)}; run 'argosy storage disable', and enable it with a larger --size or --device"
        )


def check_disks(machines: Sequence[NewMachine], volumes: Sequence[int]) -> None:
    """Raise ``ValueError`` unless the volumes fit onto the machines' own disks."""
    free = [machine.free_for_volumes for machine in machines if machine.free_for_volumes is not None]
    if len(free) < len(machines):  # each restore checks its own disk again
        return
    if sum(volumes) > sum(free) or max(volumes, default=0) > max(free, default=0):
        raise ValueError(
            f"the volumes have {format_size(sum(volumes))}, and the largest {format_size(max(volumes))}; the machines "
            f"have {format_size(sum(free))} free, and none more than {format_size(max(free, default=0))}"
        )
