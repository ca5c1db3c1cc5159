"""The rules of ``argosy doctor`` for what works today, and will not survive a fault or a date."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from msgspec.structs import replace

from ..cluster.standby import heirs
from ..cluster.voters import FIRST_VOTERS
from ..problem_codes import ProblemCode
from ..records import MachineRecord, Role
from ..updates import drift
from ..version import is_older
from ..window import may_share
from ..wording import counted, format_size
from .broken_paths import REPAIR_LINK, REPAIR_LINK_OF_VOTERS
from .equipment import NEW_MACHINE, NO_EQUIPMENT, OPEN_PORTS, Equipment
from .infrastructure.machines import INSTALL_PACKAGE, REGAIN_QUORUM, RESTART_HOST, TAKE_OVER, takeover_remedy
from .production import REPOSITORY
from .report import Check, Problem, some
from .trouble import Kind, Severity, argosy, deploy_again, id_of

_DAY_S = 86400
#: Seconds before its end from which a certificate is a problem: a host's, the authority's, and a context's.  All but
#: those of ``access grant`` are renewed much earlier by themselves.
HOST_CERTIFICATE_S = 60 * _DAY_S
AUTHORITY_S = 365 * _DAY_S
CONTEXT_S = 30 * _DAY_S
#: What to do without a valid context file.
NEW_CONTEXT = "Get a new context file. Any administrator can make one, and so can root on a voter, who needs none"
#: Machines with an ingress from which fewer are recommended, unless the operator has chosen them.
_INGRESSES_MANY = 50
#: Standbys from which agents are recommended instead. So many nearly double the leader's work.
_STANDBYS_MANY = 20


class Voters(NamedTuple):
    """The members of a cluster, by their names."""

    margin: int  # as in ``cluster status``
    voting: Sequence[str]
    silent: Sequence[str]  # voters that do not answer
    unable: Sequence[str]  # voters that answer, and cannot write
    standby: Sequence[str]  # members without a vote that answer
    broken_links: Sequence[tuple[str, str]] = ()


def of_quorum(voters: Voters, equipment: Equipment = NO_EQUIPMENT, running: Sequence[str] = ()) -> list[Problem]:
    """The cluster cannot write, or would not survive the loss of one more voter.

    ``running`` names the silent voters that are known to be up.
    """
    if voters.margin > 0:
        return []
    count = len(voters.voting)
    silent = voters.silent
    unable = voters.unable
    causes = [
        f"{some(names)}: {what}" for names, what in ((silent, "not responding"), (unable, "cannot write")) if names
    ]
    causes += [f"{one} cannot reach {other}" for one, other in voters.broken_links]
    reason = f"{count - len(silent) - len(unable)} of {count} voters are working ({'; '.join(causes)})"
    problem = Problem(
        check=Check.QUORUM,
        id="quorum-margin",
        summary="the cluster stops if one more voter fails",
        reason=reason if causes else f"it has only {counted(count, 'voter')}",
        remedy=f"{OPEN_PORTS}, and add machines until the cluster has three voters",
        fix=equipment.add_machines(FIRST_VOTERS - count - len(voters.standby)),
        details=argosy("cluster", "status"),
        is_failure=bool(causes),
    )
    if voters.margin < 0:
        problem = replace(
            problem,
            id=id_of(Kind.NO_QUORUM),
            severity=Severity.CRITICAL,
            summary="the cluster has no quorum that can write" if unable else "the cluster has no quorum",
            reason=reason if causes else "no leader is known",
        )
    if unable:
        remedy = f"Repair {some(unable)}. To see the cause, such as a full or faulty disk"
        return [replace(problem, remedy=remedy, fix=argosy("machine", "show", unable[0]))]
    if voters.margin < 0 and silent and heirs(voters.voting, voters.standby):
        return [replace(problem, remedy=takeover_remedy(silent[0], voters.standby[0]), fix=TAKE_OVER)]
    if voters.margin < 0:
        return [replace(problem, remedy=REGAIN_QUORUM, fix=RESTART_HOST, fix_on=some(silent) or "each missing voter")]
    if silent and silent[0] in running:
        return [replace(problem, remedy=REPAIR_LINK, fix=argosy("machine", "show", silent[0]))]
    if silent:
        fix = f"{argosy('machine', 'remove', silent[0])} && {equipment.add_machines()}"
        return [replace(problem, remedy=f"Start {silent[0]}; if it is permanently lost, replace it", fix=fix)]
    if voters.broken_links:
        return [replace(problem, remedy=REPAIR_LINK_OF_VOTERS, fix=argosy("cluster", "status"))]
    if count + len(voters.standby) >= FIRST_VOTERS > count:
        fix = argosy("cluster", "voters", str(FIRST_VOTERS))
        return [replace(problem, remedy="Promote standby machines to voters", fix=fix)]
    if count + len(voters.standby) == 2:
        return [replace(problem, reason=f"{problem.reason}. {_choice_of_two(voters)}")]
    return [problem]


def no_standby(former: str, equipment: Equipment) -> Problem:
    """The server that has taken over from ``former`` is alone."""
    return Problem(
        check=Check.QUORUM,
        id="no-standby",
        summary="the cluster has no standby",
        reason=f"no server could take over, because the last takeover has left {former} behind",
        remedy=f"Start {former}, and add it again as the new standby. If it is permanently lost, add another server",
        fix=equipment.add_machines(),
    )


def _choice_of_two(voters: Voters) -> str:
    """Explain what the vote of a second server gains and costs."""
    if not voters.standby:
        return (
            "The cluster needs both. With one as a standby, it would need only the other: "
            f"'{argosy('cluster', 'voters', '--demote', 'NAME')}'"
        )
    (first,) = voters.voting
    (second,) = voters.standby
    return (
        f"{second} is a standby, so the cluster works without it. If {first} is lost, run '{TAKE_OVER}'. "
        f"After '{argosy('cluster', 'voters', '--promote', second)}', {second} would have every write to "
        "the store, but the cluster would need both"
    )


def of_standbys(standbys: Sequence[str]) -> list[Problem]:
    """Far more machines keep a copy of the store than could ever replace a voter."""
    if len(standbys) < _STANDBYS_MANY:
        return []
    return [
        Problem(
            check=Check.MACHINES,
            id="many-standbys",
            summary=f"{len(standbys)} machines are standbys, which slows the leader down",
            reason=f"it sends every write to each of them, and each holds all secrets: {some(standbys)}",
            remedy="Keep a few. Remove the others one by one with 'argosy machine retire', and add machines as agents",
            fix=argosy("machine", "add", "--role", "agent", NEW_MACHINE),
            details=argosy("cluster", "voters"),
        )
    ]


def of_versions(machines: Sequence[MachineRecord]) -> list[Problem]:
    """Machines with an earlier Argosy than others, or with another system than most."""
    newest = "0"
    for version in sorted({machine.argosy for machine in machines if _is_version(machine.argosy)}):
        newest = version if is_older(newest, version) else newest
    behind = [machine for machine in machines if machine.argosy != newest]
    if behind:
        summary = f"not all machines have Argosy {newest}"
        reason = (
            f"{some(f'{one.name} has {one.argosy}' for one in behind)}; newer features stay disabled until all "
            "machines are upgraded"
        )
        if refused := [one.name for one in behind if not may_share(newest, one.argosy)]:
            reason += f"; hosts with {newest} refuse {some(refused)}, so install that version there directly"
        found = _of_version("versions", summary, reason, bool(behind[0].slot))
        return [replace(found, remedy="Upgrade the refused machines first", fix=INSTALL_PACKAGE) if refused else found]
    with_slots = [machine for machine in machines if machine.slot and not machine.system_damaged]
    if differing := drift.find(with_slots):
        reason = some(f"{one.machine} {one.reason}" for one in differing)
        return [_of_version("systems", "the machines run different system images", reason, True)]
    return []


def _is_version(text: str) -> bool:
    """An agent may write anything."""
    return len(text) < 20 and all(part.isascii() and part.isdigit() for part in text.split("."))


def _of_version(ident: str, summary: str, reason: str, has_slots: bool) -> Problem:
    if has_slots:
        remedy = "Roll out the release, unless a rollout is already in progress"
        fix = argosy("release", "rollout", "VERSION")
    else:
        remedy = "Upgrade them"
        fix = argosy("cluster", "upgrade")
    details = argosy("release", "status") if has_slots else argosy("machine", "list")
    return Problem(
        check=Check.VERSIONS, id=ident, summary=summary, reason=reason, remedy=remedy, fix=fix, details=details
    )


def of_host_certificates(machines: Mapping[str, MachineRecord], now: float) -> list[Problem]:
    """Hosts whose certificates end soon; this also finds those that are lost, or too old to report it."""
    return [
        Problem(
            check=Check.CERTIFICATES,
            id=id_of(Kind.CERTIFICATE, machine, ProblemCode.CERTIFICATE_NOT_RENEWED),
            machine=record.name,
            summary=f"{record.name}: certificate not renewed",
            reason=f"the certificate expires on {_day(record.certificate_end)}, and the machine must then join the "
            "cluster again",
            remedy="The host renews it when it can reach a voter. Check the host's log for the cause, and restart "
            "the host",
            fix=RESTART_HOST,
            fix_on=record.name,
        )
        for machine, record in machines.items()
        if 0 < record.certificate_end < now + HOST_CERTIFICATE_S
    ]


def of_authority(end: float, leader: str, now: float) -> list[Problem]:
    """The cluster's authority has no successor; ``end`` is 0 without TLS."""
    if not 0 < end < now + AUTHORITY_S:
        return []
    return [
        Problem(
            check=Check.CERTIFICATES,
            id="authority",
            severity=Severity.CRITICAL if end < now + HOST_CERTIFICATE_S else Severity.WARNING,
            summary="the cluster's CA certificate has not been renewed",
            reason=f"it expires on {_day(end)}, and the hosts will then reject each other's connections",
            remedy="A voter needs identity/ca.key to renew it. If that file is missing, copy it from another voter. "
            "Then restart the host",
            fix=RESTART_HOST,
            fix_on=leader,
        )
    ]


def ends_soon(start: float, end: float, now: float) -> bool:
    """Return whether an access is close enough to its end for a warning."""
    return end - now <= min(CONTEXT_S, (end - start) / 5)


def grant_command(name: str, *options: str) -> str:
    """Return the command that gives a name a new context file.  The name in the cluster's first one is reserved."""
    if name == Role.ADMINISTRATOR:
        return argosy(*options, "access", "grant", "admin", "--role", Role.ADMINISTRATOR)
    return argosy(*options, "access", "grant", name, "--role", "ROLE")


def of_context(path: str, name: str, start: float, end: float, now: float, renews: bool) -> list[Problem]:
    """The caller's access has ended, or ends soon.  ``renews``: its role outlasts its certificate."""
    if not ends_soon(start, end, now):
        return []
    remedy = NEW_CONTEXT
    fix = grant_command(name)
    if renews and end > now:
        remedy = "Make the context file writable, so that other commands can renew it"
        fix = argosy("cluster", "status")
    return [
        Problem(
            check=Check.CERTIFICATES,
            id="context",
            severity=Severity.CRITICAL if end <= now else Severity.WARNING,
            summary=f"your access {'has expired' if end <= now else 'expires soon'}",
            reason=f"{path} is valid until {datetime.fromtimestamp(end, UTC):%Y-%m-%d %H:%M} UTC",
            remedy=remedy,
            fix=fix,
        )
    ]


def of_ingresses(count: int) -> list[Problem]:
    """The ingress runs on every machine of a large cluster."""
    if count < _INGRESSES_MANY:
        return []
    return [
        Problem(
            check=Check.MACHINES,
            id="ingress-everywhere",
            summary="the ingress runs on every machine of a large cluster",
            reason=f"each of the {count} ingresses checks every instance, and every planned stop waits for all of them",
            remedy="Point your DNS records or load balancer at a few machines first. Then limit the ingress to those",
            fix=argosy("ingress", "enable", "--machine", "NAME", "--machine", "NAME", "--machine", "NAME"),
        )
    ]


def no_backup(volume: str, machine: str, has_service: bool, app: str = "", is_replicated: bool = False) -> Problem:
    """No timer backs a volume up; ``has_service``: a backup was made by hand; ``app``: one whose backup has it."""
    command = ("app", "backup", app) if app else ("volume", "backup", volume)
    risk = (
        "replication does not protect it from deletion or corruption"
        if is_replicated
        else f"its data is only on {machine}"
    )
    return Problem(
        check=Check.BACKUPS,
        id=f"no-backup/{volume}",
        app=app,
        machine=machine,
        summary=f"volume {volume} has no regular backup" if has_service else f"volume {volume} has no backup",
        reason=risk if not has_service else "no backup schedule is active for it",
        remedy=f"Schedule backups; {REPOSITORY}",
        fix=argosy(*command, "REPOSITORY", "--every", "daily"),
    )


def slow_default() -> Problem:
    """The storage still has the default of version 0.4.0, and nobody has chosen that."""
    return Problem(
        check=Check.DISKS,
        id="storage/default",
        summary="new replicated volumes are slow for ordinary files",
        reason="every write waits for replication, even if the program has not called fsync",
        remedy=(
            "Choose --sync to keep this default. With --no-sync, new volumes behave like a local disk: a power cut "
            "can lose the last seconds of unsynced writes. To change an existing volume, set "
            "'x-argosy: {sync: false}'"
        ),
        fix=argosy("storage", "configure", "--no-sync"),
    )


def no_health_check(unit: str, app: str) -> Problem:
    """A service counts as well for as long as its process exists."""
    in_compose = "healthcheck: to its Compose service, or " if app else ""
    return Problem(
        check=Check.HEALTH_CHECKS,
        id=f"no-health-check/{unit}",
        app=app,
        summary=f"{unit} has no health check",
        reason="if it hangs, it keeps getting requests, and an update that breaks it is not rolled back",
        remedy=f"Add {in_compose}HealthCheck= to [X-Argosy] in its file",
        fix=deploy_again(app),
    )


def no_healing(unit: str, app: str, service: str) -> Problem:
    """Return the advice for a Compose service that is unhealthy, and that nothing will replace."""
    return Problem(
        check=Check.HEALTH_CHECKS,
        id=f"no-healing/{unit}",
        app=app,
        summary=f"{unit} is not replaced when it becomes unhealthy",
        reason="if it hangs, it stays down until somebody restarts it",
        remedy="If a restart cures it, add 'x-argosy: {heal: true}' to its Compose service, or deploy with --heal",
        fix=argosy("app", "deploy", "PATH", "--name", app, "--heal", service),
    )


def slow_check(unit: str, app: str, key: str) -> Problem:
    """Return the advice for a unit whose health check passes, but not within the timeout that ``key`` sets."""
    return Problem(
        check=Check.HEALTH_CHECKS,
        id=f"slow-check/{unit}",
        app=app,
        summary=f"the health check of {unit} takes longer than its timeout",
        reason="it passes when it gets more time, so the unit gets visitors, but only if no other instance is healthy",
        remedy=f"Raise {key}, or give the unit more CPU time",
        fix=deploy_again(app),
    )


def fails_closed(route: str, unit: str, app: str) -> Problem:
    """A route refuses all visitors, although its unit runs and may still be able to serve them."""
    return Problem(
        check=Check.HEALTH_CHECKS,
        id=f"fails-closed/{route}",
        app=app,
        summary=f"the route {route} refuses visitors whenever the health check of {unit} fails",
        reason="the unit still runs, and a check can fail because of load or a minor dependency",
        remedy=f"To keep its last instances in service, add the route option fail-open, as in {route},fail-open",
        fix=deploy_again(app),
    )


def no_memory_limit(units: Sequence[str], app: str, shared_by: tuple[str, ...] = ()) -> Problem:
    """Services can take the memory of the storage's servers; ``app``: that of the first."""
    return Problem(
        check=Check.UNITS,
        id="no-memory-limit",
        shared_by=shared_by,
        app=app,
        summary=f"no memory limit is set for {some(units)}",
        reason="a service that uses all of a machine's memory can stall the replicated storage there for minutes",
        remedy="Set mem_limit: in Compose or MemoryMax= in [Service], and leave 1G free on each storage machine",
        fix=deploy_again(app),
    )


def low_memory_limit(unit: str, app: str, limit: int, setting: str, size: int) -> Problem:
    """A container's limit leaves no room for a size in its own settings.  Both are in bytes."""
    return Problem(
        check=Check.UNITS,
        id=f"low-memory-limit/{unit}",
        app=app,
        summary=f"the memory limit of {unit} is too low for its {setting}",
        reason=f"that setting lets it grow to more than {format_size(size)}, but it is killed at {format_size(limit)}",
        remedy=f"Raise the limit, or lower {setting}",
        fix=deploy_again(app),
    )


def draws_requests(route: str, unit: str, app: str, hosts: Sequence[str]) -> Problem:
    """The proxy behind a ``tls:`` route answers for the hosts of other services."""
    return Problem(
        check=Check.CERTIFICATES,
        id=f"coalescing/{route}",
        summary=f"{unit} can receive the requests for {some(hosts)}",
        reason=f"it offers HTTP/2 on {route} with a certificate that also covers those names, so browsers reuse the "
        "connection, and the ingress never sees their requests",
        remedy="Give it a certificate for its own names only, let it answer 421 for other hosts, or turn off HTTP/2",
        fix=deploy_again(app),
        details=argosy("ingress", "list"),
    )


def failing_target(name: str, error: str) -> Problem:
    """The last notification to a target was not delivered."""
    return Problem(
        check=Check.NOTIFICATIONS,
        id=f"notification/{name}",
        summary=f"notifications do not reach {name}",
        reason=error,
        remedy="Fix the cause or replace the target, and then send a test message",
        fix=argosy("notify", "test", name),
        details=argosy("notify", "list"),
    )


def _day(moment: float) -> str:
    return f"{datetime.fromtimestamp(moment, UTC):%Y-%m-%d}"
