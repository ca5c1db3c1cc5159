"""Decides from Ceph's own records whether a member's copy is known to lack writes.  Pure.

The fields have the names under which Ceph's tools print them.  An epoch is a version of the map of OSDs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec import Struct

LEFT_BEHIND = "the other machines went on accepting writes while its disk was out of service"


class OsdState(Struct, frozen=True):
    """An OSD in one epoch."""

    osd: int
    up: int
    up_from: int  # the epoch of its last start
    up_thru: int  # raised before it accepts writes with a new set of peers
    down_at: int


class PoolState(Struct, frozen=True):
    """A pool in one epoch."""

    pool: int
    pg_num: int
    min_size: int


class Epoch(Struct, frozen=True):
    """A map of the OSDs."""

    epoch: int
    osds: list[OsdState]
    pools: list[PoolState]

    @property
    def groups(self) -> list[str]:
        """The names of all placement groups."""
        return [f"{pool.pool}.{number:x}" for pool in self.pools for number in range(pool.pg_num)]


class GroupCopy(Struct, frozen=True):
    """One OSD's copy of a placement group."""

    last_update: str  # the last write that it knows of
    last_complete: str  # the last write up to which it has all data
    incomplete: int  # it was still being filled
    last_epoch_started: int  # when it last agreed with its peers on the group's history


def staleness(osd: int, copies: Sequence[GroupCopy], newest: Epoch, read_epoch: Callable[[int], Epoch]) -> str:
    """Return why an OSD's copies are out of date, or an empty string if Ceph knows of nothing that they lack."""
    if any(copy.incomplete or copy.last_complete != copy.last_update for copy in copies):
        return "it was still catching up with the other machines"
    agreed = min(copy.last_epoch_started for copy in copies)
    epoch = newest
    while own := next((one for one in epoch.osds if one.osd == osd), None):
        if not own.up and _accepted_writes(epoch, own.down_at):
            return LEFT_BEHIND
        earlier = own.up_from - 1 if own.up else epoch.epoch - 1
        if earlier < agreed:
            return ""
        epoch = read_epoch(earlier)
    return "its disk was not part of the storage"


def _accepted_writes(epoch: Epoch, since: int) -> bool:
    serving = [one for one in epoch.osds if one.up]
    has_enough = any(len(serving) >= pool.min_size for pool in epoch.pools)
    return has_enough and any(one.up_thru >= since for one in serving)
