"""What a survey of the servers means: the status, and whether a machine may reboot or leave."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from . import monitors, spread
from .cluster import COPIES, COPIES_MIN, Member, Phase, StorageCluster
from .daemons import Daemon
from .server_port import Disk, Group, Survey
from .status import Health, MemberStatus, StorageStatus

LOST = "the machine is lost"
_MOVING_MONITOR = "a monitor is moving to another member"
_DAMAGED = "some of its copies are damaged"


def not_serving(unit: str) -> str:
    """The problem of a daemon whose cause Argosy does not know."""
    return f"{unit} does not serve; see 'argosy unit logs {unit}'"


def missing_daemon(member: Member, survey: Survey) -> Daemon | None:
    """The first of a member's daemons that does not serve."""
    is_monitor = member.is_monitor and not member.is_resigning
    if is_monitor and member.daemon not in survey.quorum:
        return Daemon.MONITOR
    if not _disk(member, survey).is_up:
        return Daemon.DISK
    return Daemon.METADATA if is_monitor and member.daemon not in survey.metadata_servers else None


def _disk(member: Member, survey: Survey) -> Disk:
    return next((disk for disk in survey.disks if disk.number == member.number), Disk(member.number, False))


def unanswered(cluster: StorageCluster, problems: Mapping[str, str], error: str) -> StorageStatus:
    """The status while there is no survey; ``problems``: what Argosy knows to be wrong with members, by machine."""
    members = tuple(
        MemberStatus(one.machine, one.name, size=one.size, problem=problems.get(one.machine, ""))
        for one in cluster.members
    )
    reason = f"writes may be waiting, since the monitors do not answer: {_problems(members) or error}"
    return StorageStatus(Health.UNKNOWN, reason, members=members)


def doubted(cluster: StorageCluster, last: StorageStatus, problems: Mapping[str, str]) -> StorageStatus:
    """The last status until the next survey, unless that would be too good."""
    leaving = {one.machine: "it is leaving" for one in cluster.members if one.phase is Phase.REMOVING}
    members = tuple(replace(one, problem={**leaving, **problems}.get(one.machine, "")) for one in last.members)
    if last.is_complete and (reason := _problems(members)):
        copies = max(0, last.copies - sum(bool(one.problem) for one in members))
        return StorageStatus(
            health=Health.DEGRADED,
            reason=reason,
            copies=copies,
            repaired_percent=0,
            size=last.size,
            used=last.used,
            members=members,
        )
    return last


def respreading(cluster: StorageCluster, last: StorageStatus) -> StorageStatus:
    """Return the status between a change of the failure domains and the next survey."""
    return replace(last, health=Health.REPAIRING, reason=_spreading(cluster)) if last.is_complete else last


def _spreading(cluster: StorageCluster) -> str:
    return f"the copies are being spread over the {cluster.spread}"


def feared(status: StorageStatus, problems: Mapping[str, str]) -> StorageStatus:
    """A status that no survey has confirmed since machines were lost.  The next one takes long if they had monitors."""
    members = [replace(one, problem=problems.get(one.machine, one.problem)) for one in status.members]
    left = sum(one.is_up and one.problem != LOST for one in members)
    if status.health in (Health.BLOCKED, Health.UNKNOWN) or not members or left >= status.copies_min:
        return status
    reason = f"{_waiting_for(status.copies_min)}: {_problems(members)}"
    return replace(
        status, health=Health.BLOCKED, reason=reason, copies=min(left, status.copies), members=tuple(members)
    )


def status_of(cluster: StorageCluster, survey: Survey, problems: Mapping[str, str]) -> StorageStatus:
    """The status that follows from a survey; ``problems`` as for :func:`unanswered`."""
    staying = cluster.staying
    members = tuple(_member_status(one, survey, problems.get(one.machine, "")) for one in staying)
    if spread.are_copies_apart(cluster, survey):
        members = tuple(replace(seen, domain=member.domain) for seen, member in zip(members, staying, strict=True))
    copies = current_copies(survey, [one.number for one in staying])
    percent = 100 * sum(group.is_clean for group in survey.groups) // max(1, len(survey.groups))
    fullest = max(members, key=lambda one: one.used / one.size, default=MemberStatus("", ""))
    is_clean = percent == 100 and copies >= COPIES and survey.copies_min >= COPIES_MIN
    health, reason = _health(cluster, survey, members, is_clean)
    status = StorageStatus(
        health=health,
        reason=reason,
        copies=copies,
        repaired_percent=percent,
        size=fullest.size,
        used=fullest.used,
        members=members,
        copies_min=survey.copies_min,
    )
    return _with_outdated(status, staying, survey)


def _able_to_serve(members: Collection[Member], survey: Survey) -> list[Member]:
    """Return the members whose metadata server runs, and is new enough for the shared volumes."""
    current = set(survey.metadata_servers).difference(survey.outdated_metadata_servers)
    return [one for one in members if one.daemon in current]


def _with_outdated(status: StorageStatus, members: Collection[Member], survey: Survey) -> StorageStatus:
    """Degrade a status if the standby metadata servers are all too old to take over."""
    outdated = tuple(one.name for one in members if one.daemon in survey.outdated_metadata_servers)
    able = _able_to_serve(members, survey)
    if not outdated or len(able) > 1 or status.health is Health.BLOCKED:
        return status
    state = f"cannot fail over from {able[0].name}" if able else "are unavailable"
    reason = f"shared volumes {state}, because Ceph is too old on {', '.join(outdated)}; upgrade the distribution there"
    return replace(
        status,
        health=Health.DEGRADED,
        reason="; ".join(filter(None, (status.reason, reason))),
        outdated=outdated,
        sole_server=able[0].machine if able else "",
    )


def _member_status(member: Member, survey: Survey, problem: str) -> MemberStatus:
    disk = _disk(member, survey)
    step = member.size // 100
    if not problem and disk.is_stuck:
        problem = "its disk does not answer in time"
    if not problem and (daemon := missing_daemon(member, survey)):
        problem = not_serving(daemon.unit)
    if not problem and disk.is_full:
        problem = "its storage is full; remove volumes or snapshots"
    if not problem and any(member.number in group.damaged for group in survey.groups):
        problem = _DAMAGED
    return MemberStatus(member.machine, member.name, disk.is_up, member.size, disk.used // step * step, problem)


def _waiting_for(copies: int) -> str:
    return "writes wait for a current copy" if copies == 1 else f"writes wait for {copies} current copies"


def _problems(members: Collection[MemberStatus]) -> str:
    return "; ".join(f"{one.name}: {one.problem}" for one in members if one.problem)


def _health(
    cluster: StorageCluster, survey: Survey, members: Collection[MemberStatus], is_clean: bool
) -> tuple[Health, str]:
    problems = _problems(members)
    if any(disk.is_stuck or (disk.is_full and disk.is_up) for disk in survey.disks):
        return Health.BLOCKED, f"writes wait: {problems}"
    if not survey.groups or not all(group.is_active for group in survey.groups):
        cause = problems or "the machines are comparing their copies"
        return Health.BLOCKED, f"{_waiting_for(survey.copies_min)}: {cause}"
    if problems:
        return Health.DEGRADED, problems
    if any(group.is_damaged for group in survey.groups):
        return Health.DEGRADED, "some copies are damaged"
    if shortage := spread.shortage(cluster):
        return Health.DEGRADED, shortage
    if len(members) < COPIES:
        remedy = "machine add --storage" if cluster.vacancies else "storage enable --machine MACHINE"
        if len(members) == 1:
            return Health.DEGRADED, f"there is only one copy; add two machines with 'argosy {remedy}'"
        return Health.DEGRADED, f"only {len(members)} machines keep copies; 'argosy {remedy}' adds one"
    work = _work_left(cluster, survey, is_clean)
    return Health.REPAIRING if work else Health.HEALTHY, work


def _work_left(cluster: StorageCluster, survey: Survey, is_clean: bool) -> str:
    if not is_clean:
        return "copies are being brought up to date"
    if not spread.is_applied(cluster, survey):
        return _spreading(cluster)
    if monitors.is_moving(cluster) or monitors.next_monitor(cluster, survey) is not None:
        return _MOVING_MONITOR
    return "" if survey.serves_folders else "shared folders are being recovered"


def current_copies(survey: Survey, numbers: Collection[int]) -> int:
    """The fewest current copies that any data has on those of these disks that serve."""
    serving = {disk.number for disk in survey.disks if disk.is_up and disk.number in numbers}
    return min((_intact(group, serving) for group in survey.groups), default=0)


def can_raise_minimum(survey: Survey) -> bool:
    """Return whether a storage that accepts writes with one copy has enough copies for the usual minimum again."""
    return survey.copies_min < COPIES_MIN <= current_copies(survey, [disk.number for disk in survey.disks])


def _intact(group: Group, disks: set[int]) -> int:
    """If Ceph does not say which copy is damaged, it may be any of these."""
    count = len(disks.intersection(group.current).difference(group.damaged))
    return max(0, count - (group.is_damaged and not group.damaged))


def removal_refusal(cluster: StorageCluster, survey: Survey, machine: str) -> str:
    """Why the storage cannot do without a member; empty if it can."""
    others = [one for one in cluster.members if one.machine != machine and one.phase is not Phase.REMOVING]
    if (copies := current_copies(survey, [one.number for one in others])) < survey.copies_min:
        return f"the other machines have {copies} of the {survey.copies_min} current copies that must remain"
    if 2 * sum(one.daemon in survey.quorum for one in others) <= len(survey.monitors):
        return "too few of the other machines' monitors run"
    outdated = ", ".join(one.name for one in others if one.daemon in survey.outdated_metadata_servers)
    able = _able_to_serve(cluster.members, survey)
    if outdated and any(one.machine == machine for one in able) and not _able_to_serve(others, survey):
        return f"only it can serve shared volumes, because Ceph is too old on {outdated}; upgrade one of those first"
    return ""


def reboot_blocker(cluster: StorageCluster | None, status: StorageStatus, machine: str, alive: Collection[str]) -> str:
    """Why a machine should not reboot now; empty if the storage does not mind."""
    if cluster is None or cluster.member(machine) is None:
        return ""
    if machine == status.sole_server:
        return status.reason
    if monitors.is_moving(cluster):
        return f"the storage is changing: {_MOVING_MONITOR}"
    lost = [f"{one.name}: {LOST}" for one in cluster.members if one.machine not in alive and one.machine != machine]
    is_only_fault = [(one.machine, one.is_up) for one in status.members if one.problem] == [(machine, False)]
    is_dispensable = is_only_fault and status.health is Health.DEGRADED and status.copies >= COPIES_MIN
    if not lost and (status.is_complete or is_dispensable):
        return ""
    return f"not all copies of the storage are current: {'; '.join(lost) or status.reason}"
