"""What is wrong with the storage although it serves.  Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import median

from msgspec.structs import replace

from .cluster import StorageCluster
from .server_port import Survey
from .status import Notice

CLOCK = "clock"
DAMAGE = "damage"
NO_MANAGER = "no-manager"
HOUSEKEEPING = "housekeeping"
#: The difference between the monitors' clocks that is reported.  From a second on, their leases end too early.
SKEW_S = 0.3
#: Seconds for which a disk is named at least, since its count of errors ends with its OSD.
DAMAGE_S = 7 * 24 * 3600.0


def current(
    cluster: StorageCluster,
    survey: Survey | None,
    clocks: Mapping[str, float] | None,
    old: Sequence[Notice],
    now: float,
) -> tuple[Notice, ...]:
    """A notice keeps its start time while it applies.  ``clocks``: how far ahead each is, by machine name."""
    members = {one.daemon for one in cluster.members}
    found = [*(_of_survey(cluster, survey, now) if survey else ()), *_of_clocks(cluster, clocks or {}, now)]
    unjudged = ((NO_MANAGER, HOUSEKEEPING) if survey is None else ()) + ((CLOCK,) if clocks is None else ())
    topics = {(one.kind, one.member) for one in found}
    kept = [
        one
        for one in old
        if one.member in members
        if (one.kind, one.member) in topics
        or one.kind in unjudged
        or (one.kind == DAMAGE and now < one.since + DAMAGE_S)
    ]
    notices = {(one.kind, one.member): one for one in kept}
    for one in found:
        notices[one.kind, one.member] = replace(one, since=notices.get((one.kind, one.member), one).since)
    return tuple(notices[topic] for topic in sorted(notices))


def _of_survey(cluster: StorageCluster, survey: Survey, now: float) -> Iterator[Notice]:
    for member in cluster.members:
        if any(disk.read_errors for disk in survey.disks if disk.number == member.number):
            yield Notice(DAMAGE, member.daemon, member.name, round(now))
        if member.machine == survey.by and (survey.lacks_manager or survey.failure):
            kind = NO_MANAGER if survey.lacks_manager else HOUSEKEEPING
            yield Notice(kind, member.daemon, member.name, round(now), survey.failure)


def _of_clocks(cluster: StorageCluster, clocks: Mapping[str, float], now: float) -> Iterator[Notice]:
    if clocks and (spread := max(clocks.values()) - min(clocks.values())) >= SKEW_S:
        offsets = list(clocks.values())
        if len(offsets) == 2:
            offsets.append(0.0)  # the leader's clock decides between two members
        middle = median(offsets)
        worst = max(sorted(clocks), key=lambda name: abs(clocks[name] - middle))
        detail = f"{spread:.1f} s {'ahead of' if clocks[worst] > middle else 'behind'} another member's"
        yield from (
            Notice(CLOCK, one.daemon, worst, round(now), detail) for one in cluster.members if one.name == worst
        )
