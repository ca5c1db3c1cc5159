"""The troubles of machines, and of the store and the reboot lock that they share.

A volume or a host path that has disappeared from a machine counts as a problem of that machine.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from msgspec.structs import replace

from ... import disk_limits
from ...cluster.stalls import STALL_S_MAX
from ...figures.values import Disk
from ...machine_verdict import MachineVerdict
from ...problem_codes import ProblemCode
from ...records import Orders
from ...volumes import missing_paths, presence
from .. import broken_paths
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: The share of a disk, of memory, or of the store's quota, from which it is nearly full.
NEARLY_FULL = disk_limits.NEARLY_FULL
_MIB = 1024 * 1024
REGAIN_QUORUM = "Start or reconnect the voters. Use 'argosy cluster recover' only if a majority is permanently lost"
TAKE_OVER = argosy("cluster", "takeover")
FREE_SPACE = "Free space on that disk, or enlarge it. To remove all unused images, including recently pushed ones"
INSTALL_PACKAGE = argosy("machine", "add", "HOST", "--package", "FILE")
RESTART_HOST = "systemctl restart argosy"
#: The problem of a machine with a record in ``STALLS``.
STALLED = (
    f"{ProblemCode.HOST_STALLED}: the machine is up, but its host process does not renew its lease; its services keep "
    f"running without supervision, and move when its grace period ends (by default after {STALL_S_MAX:g} s)"
)
#: The problem of a machine whose HAProxy has missed the leader's probes.
SILENT_INGRESS = (
    f"{ProblemCode.INGRESS_SILENT}: its HAProxy does not answer the leader on its HTTP port, so visitors are sent to "
    "another machine if there is one"
)
#: By the summary of a machine's problem: the remedy, and the command that root runs there.
_REPAIRS: dict[str, tuple[str, str]] = {
    ProblemCode.HOST_STALLED: (
        "Check for a hung disk, and for a lack of CPU or memory. Otherwise restart the host process",
        RESTART_HOST,
    ),
    ProblemCode.INGRESS_SILENT: (
        "Fix the machine's other problems, and check that the voters can reach that port. Otherwise reboot it",
        "systemctl reboot",
    ),
    ProblemCode.STORAGE_UNREACHABLE: (
        "Check the firewalls and the MTU between this machine and the storage's servers. Then restart the host process "
        "if the problem persists",
        RESTART_HOST,
    ),
    ProblemCode.ENGINE_DOWN: ("Start the container engine", "systemctl restart docker"),
    ProblemCode.ENGINE_RULES_LOST: (
        "Restart the container engine, which also restarts its containers",
        "systemctl restart docker",
    ),
    ProblemCode.ENGINE_FIREWALL_UNSUPPORTED: (
        "Change that setting, and restart the engine",
        "systemctl restart docker",
    ),
    ProblemCode.WATCH_REFUSED: (
        ("Start the voters that are down. Then restart this host process, so that it chooses a voter again"),
        RESTART_HOST,
    ),
    ProblemCode.STORE_DAMAGED: (
        (
            "Resynchronize the store from the other voters, but only if they are a majority without this one; "
            "otherwise add a voter first. When the machine is a voter again, press Ctrl-C and start the argosy service"
        ),
        "systemctl stop argosy && argosy start --config /etc/argosy/host.toml --resync",
    ),
}
#: Problems for which the machine is taken out of service.
_BEYOND_REPAIR = (ProblemCode.DISK_FAULT, ProblemCode.DISK_STALLED, ProblemCode.SYSTEM_DAMAGED)


def lost(machine: str, name: str, orders: Orders, is_overdue: bool = False) -> Trouble | None:
    """A machine has no lease.  One that reboots is lost only when it ``is_overdue``."""
    if orders.rebooting and not is_overdue:
        return None
    is_drained = orders.drain is not None
    found = _trouble(
        id_of(Kind.MACHINE_LOST, machine),
        Kind.MACHINE_LOST,
        name,
        f"{name} is lost",
        "its lease has expired: the machine is off or unreachable, or Argosy is not running on it",
        "Start the machine. If it is permanently lost, remove it",
        argosy("machine", "remove", name),
    )
    if orders.rebooting:
        return replace(found, reason="it has not returned from its reboot")
    return replace(found, severity=Severity.WARNING) if is_drained else found


def observed_problems(verdict: MachineVerdict) -> list[str]:
    """Return the problems that the leader has observed, because the machine cannot report them itself."""
    applies = {STALLED: verdict.is_stalled, SILENT_INGRESS: verdict.is_ingress_silent}
    return [problem for problem, is_present in applies.items() if is_present] + broken_paths.problems(verdict.reach)


def of_problems(machine: str, name: str, problems: Sequence[str], cannot_write: bool) -> list[Trouble]:
    """What a host reports of itself, as ``summary: cause and remedy``."""
    found: dict[str, Trouble] = {}
    for text in problems:
        summary, _, reason = text.partition(": ")
        if summary == presence.PROBLEM:
            found |= {one.id: one for one in (missing(machine, name, one) for one in presence.missing_in([text]))}
        elif summary == missing_paths.PROBLEM:
            troubles = (missing_path(machine, name, path) for path in missing_paths.named_in([text]))
            found |= {trouble.id: trouble for trouble in troubles}
        elif summary != ProblemCode.STORE_FULL:  # every voter reports it: see of_store
            trouble = _of_problem(machine, name, summary, reason or summary, cannot_write)
            found.setdefault(trouble.id, trouble)
    return list(found.values())


def _of_problem(machine: str, name: str, summary: str, reason: str, cannot_write: bool) -> Trouble:
    if summary == ProblemCode.DISK_FULL:
        kind = Kind.DISK_FULL
        (remedy, fix) = _make_room(set(re.findall(r"\(for ([^)]*)\)", reason)))
        return _trouble(id_of(kind, machine), kind, name, f"a disk of {name} is full", reason, remedy, fix)
    kind = Kind.CERTIFICATE if summary == ProblemCode.CERTIFICATE_NOT_RENEWED else Kind.MACHINE_PROBLEM
    remedy, fix = _REPAIRS.get(
        summary, ("Fix the cause. If the problem persists, restart the host process", RESTART_HOST)
    )
    found = _trouble(id_of(kind, machine, summary), kind, name, f"{name}: {summary}", reason, remedy, fix)
    if summary == ProblemCode.OLD_MACHINE_RUNNING:
        return replace(
            found,
            summary=f"{name} has heard from a machine that was given up as lost",
            remedy="Switch the old machines off, and keep them off the network",
            fix="systemctl disable argosy && poweroff",
            fix_on="each old machine",
        )
    if summary == ProblemCode.VERSION_REFUSED:
        return replace(found, remedy="Install a version that the other machines accept", fix=INSTALL_PACKAGE)
    if summary == ProblemCode.LINK_BROKEN:
        return replace(found, remedy=broken_paths.REPAIR_LINK, fix=argosy("cluster", "status"))
    if summary == ProblemCode.REBOOT_WAITS:
        remedy = "Repair the voter or the link, and the reboot goes ahead. To see them"
        return replace(found, remedy=remedy, fix=argosy("cluster", "status"), severity=Severity.WARNING)
    if summary == ProblemCode.TUNNEL_BROKEN:
        fix = argosy("network", "check")
        return replace(found, remedy=broken_paths.REPAIR_TUNNEL, fix=fix, severity=Severity.WARNING)
    if summary in _BEYOND_REPAIR:
        return replace(found, remedy="Drain the machine, and repair it", fix=argosy("machine", "drain", name))
    is_urgent = cannot_write or kind is not Kind.CERTIFICATE
    return replace(found, fix_on=name, severity=Severity.CRITICAL if is_urgent else Severity.WARNING)


def disk_low(machine: str, name: str, disk: Disk) -> Trouble:
    """The fullest disk of a machine is nearly full."""
    kind = Kind.DISK_LOW
    reason = f"{disk.path} is {disk.used:.0%} full, with {disk.free_bytes // _MIB} MiB free"
    summary = f"a disk of {name} is nearly full"
    (remedy, fix) = _make_room(set(disk.uses))
    return replace(_trouble(id_of(kind, machine), kind, name, summary, reason, remedy, fix), severity=Severity.WARNING)


def memory_low(machine: str, name: str, used: int, total: int, services: Mapping[str, int]) -> Trouble:
    """A machine's memory is nearly used up. ``services`` has the bytes that a unit of each service uses there."""
    reason = f"{used // _MIB} of {total // _MIB} MiB are in use, so the kernel may soon kill a process"
    if services:
        largest = max(services, key=services.__getitem__)
        reason += f"; the largest service is {largest}, with about {services[largest] // _MIB} MiB"
    found = _trouble(
        id_of(Kind.MEMORY_LOW, machine),
        Kind.MEMORY_LOW,
        name,
        summary=f"{name} is short of memory",
        reason=reason,
        remedy="Limit its services or add memory. If other machines have room, move units there",
        fix=argosy("cluster", "rebalance", "--apply"),
    )
    return replace(found, severity=Severity.WARNING)


def _make_room(uses: set[str]) -> tuple[str, str]:
    """The remedy and the fix for disks with these uses.  One that has only volumes has no images to remove."""
    if uses == {"volumes"}:
        remedy = "Free space on that disk, enlarge it, or move a volume to another machine"
        return remedy, argosy("volume", "move", "VOLUME", "MACHINE")
    return FREE_SPACE, argosy("image", "prune")


def _trouble(ident: str, kind: Kind, name: str, summary: str, reason: str, remedy: str, fix: str) -> Trouble:
    return Trouble(
        id=ident,
        kind=kind,
        severity=Severity.CRITICAL,
        subject=Subject.MACHINE,
        name=name,
        machine=name,
        summary=summary,
        reason=reason,
        remedy=remedy,
        fix=fix,
        details=argosy("machine", "show", name),
    )


def no_quorum(cluster: str, asked: str, since: float) -> Trouble:
    """The machine ``asked`` has known no leader for longer than an election takes."""
    return Trouble(
        id=id_of(Kind.NO_QUORUM),
        kind=Kind.NO_QUORUM,
        severity=Severity.CRITICAL,
        subject=Subject.CLUSTER,
        name=cluster,
        summary="the cluster has no quorum",
        reason=f"{asked} cannot find a leader, so nothing can be written, started or moved",
        since=since,
        remedy=REGAIN_QUORUM,
        fix=RESTART_HOST,
        fix_on="each missing voter",
        details=argosy("cluster", "status"),
    )


def takeover_remedy(voter: str, standby: str) -> str:
    """What to do when a standby has lost the only voter.  It cannot tell a dead server from a broken link."""
    return f"Start or reconnect {voter}. If it is off and will not return soon, let {standby} take over"


def no_only_voter(cluster: str, standby: str, voter: str, since: float) -> Trouble:
    """A standby has lost its leader, which no other machine can replace by itself."""
    return replace(
        no_quorum(cluster, standby, since),
        summary=f"the standby {standby} cannot reach {voter}, the only voter",
        reason=f"it has only the last known state, as of {datetime.fromtimestamp(since, UTC):%Y-%m-%d %H:%M:%S} UTC. "
        f"Either {voter} is down with all that runs on it, or only the link between them is broken",
        remedy=takeover_remedy(voter, standby),
        fix=TAKE_OVER,
        fix_on="",
    )


def of_store(cluster: str, size: int, live: int, quota: int) -> Trouble | None:
    """The store's bytes, those of them that are not history, and its quota."""
    if not quota or size < NEARLY_FULL * quota:
        return None
    return Trouble(
        id=id_of(Kind.STORE_FULL),
        kind=Kind.STORE_FULL,
        severity=Severity.CRITICAL if size > quota else Severity.WARNING,
        subject=Subject.CLUSTER,
        name=cluster,
        summary="the store is full, and refuses writes" if size > quota else "the store is nearly full",
        reason=f"it uses {size / _MIB:.1f} of {quota / _MIB:.1f} MiB, of which {(size - live) / _MIB:.1f} MiB are old "
        "revisions",
        remedy="Delete keys that are not needed",
        fix=argosy("kv", "del", "KEY"),
        details=argosy("kv", "ls"),
    )


def lock_overdue(group: str, holder: str, why: str, since: float) -> Trouble:
    """A machine holds a reboot lock beyond its deadline."""
    return Trouble(
        id=id_of(Kind.LOCK_OVERDUE, group, holder),
        kind=Kind.LOCK_OVERDUE,
        severity=Severity.WARNING,
        subject=Subject.LOCK,
        name=group,
        machine=holder,
        summary=f"{holder} holds the reboot lock {group} beyond its deadline",
        reason=f"other machines cannot use its slot to reboot; it took the lock for: {why or 'no reason'}",
        since=since,
        remedy=f"If {holder} is healthy or permanently lost, release the lock",
        fix=argosy("lock", "release", "--group", group, "--force", "--", holder),
        details=argosy("lock", "status", "--group", group),
    )


def missing(machine: str, name: str, volume: str) -> Trouble:
    """``machine`` and ``name``: the id and the name of the machine that reports it."""
    forget = argosy("volume", "forget", volume, name)
    return Trouble(
        id=id_of(Kind.MACHINE_PROBLEM, machine, "volume-missing", volume),
        kind=Kind.MACHINE_PROBLEM,
        severity=Severity.CRITICAL,
        subject=Subject.VOLUME,
        name=volume,
        machine=name,
        summary=f"the volume {volume} has disappeared from {name}",
        reason="it was deleted outside Argosy, or its disk is not mounted, or a restore with --in-place is unfinished; "
        "its units do not start without it",
        remedy=f"Put the data back, or run '{forget}' to start with an empty volume. To restore a backup",
        fix=argosy("volume", "restore", volume),
        details=argosy("volume", "show", volume),
    )


def missing_path(machine: str, name: str, path: str) -> Trouble:
    """A service waits for a host path.  ``machine`` and ``name`` are the id and the name of its machine."""
    return Trouble(
        id=id_of(Kind.MACHINE_PROBLEM, machine, "path-missing", path),
        kind=Kind.MACHINE_PROBLEM,
        severity=Severity.CRITICAL,
        subject=Subject.MACHINE,
        name=name,
        machine=name,
        summary=f"the host path {path} is missing on {name}",
        reason="it held data, and its disk is not mounted or it was deleted; its services wait for it",
        remedy="Mount the disk or put the data back, and they start by themselves. To start them empty on purpose",
        fix=argosy("volume", "forget", path, name),
        details=argosy("machine", "show", name),
    )
