"""How machines become members of the storage, and leave it."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from ..wording import format_size
from . import distances, monitors, spread
from .cluster import Distance, Member, Phase, StorageCluster
from .daemons import DISK_ROLE, MONITOR_ROLE
from .judgement import missing_daemon, removal_refusal
from .server_port import Fitness, Survey
from .status import StorageStatus

GIB = 1024**3
MONITORS = monitors.MONITORS
MEMBERS_MAX = 9
#: The memory that the kernel of a machine of 2 GB reports, at least.
MEMORY_MIN = 1750 * 1024**2
#: What must be unused of it: as much as the units of the daemons reserve.
AVAILABLE_MIN = 768 * 1024**2
#: The smallest disk, the largest file that is made unasked, and what a file leaves free for everything else.
SIZE_MIN = 2 * GIB
DEFAULT_SIZE_MAX = 100 * GIB
SPARE_BYTES = 2 * GIB
ROUND_TRIP_S_MAX = distances.ROUND_TRIP_S_MAX
#: The monitors' leases last a second.
CLOCK_SKEW_S_MAX = 0.1
#: Seconds after which servers that have not started are removed again.
CREATE_S = 180.0


@dataclass(frozen=True, slots=True)
class Applicant:
    """A machine that was examined."""

    machine: str
    name: str
    address: str  # in the private network; empty if it is not part of it
    memory: int  # 0: unknown
    fitness: Fitness
    round_trip_s: float = 0.0  # of the question about its clock, whose answer may be wrong by half of this
    clock_skew_s: float = 0.0
    domain: str = ""
    distances: tuple[Distance, ...] = ()  # to the members, and to the applicants before it

    def size(self, file_size: int) -> int:
        """The size of its disk: a device is used whole."""
        return self.fitness.free if self.fitness.device else file_size


def smallest_disk(cluster: StorageCluster) -> int:
    """The size of the smallest member; 0 if there is none."""
    return min((one.size for one in cluster.members), default=0)


def default_size(cluster: StorageCluster, applicants: Sequence[Applicant]) -> int:
    """The size of new files: that of the other disks, or else half of the least free space."""
    offers = [one.fitness.free // (1 if one.fitness.device else 2) for one in applicants]
    return smallest_disk(cluster) or max(SIZE_MIN, min(DEFAULT_SIZE_MAX, *offers) // GIB * GIB)


def objections(cluster: StorageCluster, applicant: Applicant, file_size: int) -> list[str]:
    """Why a machine cannot become a member."""
    fitness = applicant.fitness
    found = list(applicant.fitness.problems)
    size = applicant.size(file_size)
    least = max(SIZE_MIN, smallest_disk(cluster))
    if not applicant.address:
        found.append("it is not in the private network; see 'argosy network status'")
    if 0 < applicant.memory < MEMORY_MIN:
        found.append(f"it has {format_size(applicant.memory)} of memory, and needs 2G")
    if not fitness.problems and size < least:
        found.append(f"{fitness.device or '--size'}: {format_size(size)} is less than the {format_size(least)} needed")
    if not fitness.problems and not fitness.device and fitness.free < size + SPARE_BYTES:
        need = f"a file of {format_size(size)} must leave {format_size(SPARE_BYTES)}"
        found.append(f"its data directory has {format_size(fitness.free)} free, and {need}; use --size or --device")
    if cluster.is_spread and cluster.members and not applicant.domain and all(spread.domains(cluster.members)):
        found.append(f"the copies are spread over {cluster.spread}, so label it first, with 'argosy machine metadata'")
    if abs(applicant.clock_skew_s) > CLOCK_SKEW_S_MAX + applicant.round_trip_s / 2:
        found.append(f"its clock differs by {abs(applicant.clock_skew_s):.1f} s; run NTP on all machines")
    return [f"{applicant.name}: {text}" for text in found]


def admit(cluster: StorageCluster, applicants: Sequence[Applicant], file_size: int, now: float) -> StorageCluster:
    """The record with new members."""
    new = [
        Member(
            machine=one.machine,
            name=one.name,
            address=one.address,
            number=number,
            size=one.size(file_size),
            device=one.fitness.device,
            domain=one.domain,
        )
        for number, one in enumerate(applicants, cluster.next_number)
    ]
    return replace(
        cluster,
        members=monitors.filled([*cluster.members, *new]),
        distances=(*cluster.distances, *(distance for one in applicants for distance in one.distances)),
        next_number=cluster.next_number + len(new),
        vacancies=max(0, cluster.vacancies - len(new)),
        since=round(now, 3),
        failure="",
    )


def with_phase(cluster: StorageCluster, machines: Collection[str], phase: Phase) -> StorageCluster:
    """The record in which some members have another phase."""
    members = tuple(replace(one, phase=phase) if one.machine in machines else one for one in cluster.members)
    return replace(cluster, members=members)


def emptying(cluster: StorageCluster, machine: str) -> StorageCluster:
    """Return the record in which only this machine's data is copied to the other members, or nobody's."""
    members = tuple(replace(member, is_emptying=member.machine == machine) for member in cluster.members)
    return replace(cluster, members=members)


def dissolve(cluster: StorageCluster) -> StorageCluster:
    """The record of a storage that is being removed."""
    return replace(with_phase(cluster, [one.machine for one in cluster.members], Phase.REMOVING), phase=Phase.REMOVING)


def is_changing(cluster: StorageCluster) -> bool:
    """Whether servers are being created or removed."""
    are_ready = cluster.is_ready and all(member.phase is Phase.READY for member in cluster.members)
    return not are_ready or monitors.is_moving(cluster)


def role_of(member: Member) -> str:
    """The metadata that places a member's units; empty for none."""
    return "" if member.phase is Phase.REMOVING else MONITOR_ROLE if member.is_monitor else DISK_ROLE


def is_forgotten(cluster: StorageCluster, member: Member, survey: Survey | None) -> bool:
    """Whether nothing relies on a member any more, so that its copies may be erased."""
    if member.phase is not Phase.REMOVING or survey is None:
        return cluster.phase is Phase.REMOVING
    return member.daemon not in survey.monitors and all(disk.number != member.number for disk in survey.disks)


def without(cluster: StorageCluster, erased: Collection[str]) -> StorageCluster:
    """The record without members that have left."""
    return replace(
        cluster,
        members=monitors.filled([member for member in cluster.members if member.machine not in erased]),
        distances=tuple(distance for distance in cluster.distances if set(distance.machines).isdisjoint(erased)),
    )


def advance(
    cluster: StorageCluster, survey: Survey | None, status: StorageStatus, known: Collection[str], now: float
) -> StorageCluster:
    """The next record; ``known``: the members that are still machines of the cluster."""
    new = [one for one in cluster.members if one.phase is Phase.CREATING]
    is_late = now > cluster.since + CREATE_S
    failure = f"the servers did not start within {CREATE_S:g} s, and were removed again: {status.reason}"
    if cluster.phase is Phase.CREATING:
        if status.survives_a_loss:
            return replace(with_phase(cluster, [one.machine for one in new], Phase.READY), phase=Phase.READY)
        return replace(dissolve(cluster), failure=failure) if is_late else cluster
    if survey is None:
        return cluster
    cluster = spread.recalled(cluster, survey)
    serving = [member for member in cluster.members if missing_daemon(member, survey) is None]
    cluster = monitors.advance(cluster, survey, serving, is_late, now)
    for member in new:
        if missing_daemon(member, survey) is None:
            cluster = with_phase(cluster, [member.machine], Phase.READY)
        elif is_late and not removal_refusal(cluster, survey, member.machine):
            cluster = replace(with_phase(cluster, [member.machine], Phase.REMOVING), failure=failure)
    gone = [one.machine for one in cluster.members if one.machine not in known and one.phase is not Phase.REMOVING]
    return replace(with_phase(cluster, gone, Phase.REMOVING), vacancies=cluster.vacancies + len(gone))
