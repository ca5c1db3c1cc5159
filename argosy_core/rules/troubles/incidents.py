"""Finds the one cause of several troubles: a lost site, a broken link, or an update that has failed on a machine.

A trouble counts as a consequence only if the cause explains all of it. Otherwise its own remedy might be needed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from ..cluster.sites import describe_site
from ..network.check import Step
from ..problem_codes import ProblemCode
from ..storage.daemons import STORAGE_UNITS
from ..storage.status import Health, StorageStatus
from .broken_paths import REPAIR_TUNNEL
from .report import Problem, Report, by_incident, some
from .trouble import Incident, Kind, Subject, Trouble, argosy, id_of

#: With more broken links than this, the problems of the single machines say more than a list of the links would.
LINKS_MAX = 10
_QUORUM_MARGIN = "quorum-margin"
#: The id of the trouble that the storage accepts no writes.
BLOCKED_WRITES = id_of(Kind.STORAGE, "writes")
_OF_MISSING_MEMBERS = (id_of(Kind.STORAGE, "copies"), BLOCKED_WRITES)
_CRASHES = (Kind.RESTART_LOOP, Kind.UNIT_FAILED)
#: What a machine reports, or the leader observes, if the machine's link to another one is broken.
_OF_LINKS = (
    ProblemCode.LINK_BROKEN,
    ProblemCode.TUNNEL_BROKEN,
    ProblemCode.INGRESS_SILENT,
    ProblemCode.STORAGE_UNREACHABLE,
)
#: What a machine reports, or the leader observes, if an update has broken one of the machine's programs.
_OF_PROGRAMS = (
    ProblemCode.ENGINE_DOWN,
    ProblemCode.ENGINE_FIREWALL_UNSUPPORTED,
    ProblemCode.ENGINE_RULES_LOST,
    ProblemCode.INGRESS_SILENT,
    ProblemCode.STORAGE_UNREACHABLE,
)


class Link(NamedTuple):
    """The names of two machines that are up, in alphabetical order."""

    one: str
    other: str


def has_own_remedy(finding_id: str) -> bool:
    """Return whether a consequence keeps its advice, because that helps while the cause lasts."""
    return finding_id.partition("/")[0] == Kind.UNIT_UNPLACED


def with_common_remedies(report: Report) -> list[Problem]:
    """Return the findings for a view that does not group them: a consequence names its cause, and has its remedy."""
    revised = {}
    for incident, problems in by_incident(report).items():
        remedy = f"{incident.summary[:1].upper()}{incident.summary[1:]}. {incident.remedy}"
        for problem in problems:
            if not has_own_remedy(problem.id):
                revised[problem.id] = replace(problem, remedy=remedy, fix=incident.fix, fix_on="")
    return [revised.get(finding.id, finding) for finding in report.findings]


def of_site(
    site: str,
    machines: Collection[str],
    moves: Mapping[str, Collection[str]],
    troubles: Sequence[Trouble],
    storage: StorageStatus,
) -> Incident:
    """All machines of a site are lost.

    ``moves`` has the applications that had units there, each with the machines on which it is starting now.
    """
    failing = {trouble.app for trouble in troubles if trouble.kind in (*_CRASHES, Kind.RELEASE_FAILED)}

    def follows(trouble: Trouble) -> bool:
        if trouble.kind in (Kind.MACHINE_LOST, Kind.MACHINE_PROBLEM):
            return trouble.machine in machines
        if trouble.kind is Kind.UNIT_UNPLACED:
            return trouble.machine in machines if trouble.machine else trouble.app in moves
        is_outage = trouble.kind is Kind.ROUTE_DOWN and trouble.subject is Subject.ROUTE
        return is_outage and trouble.app in moves and trouble.app not in failing

    consequences = [trouble.id for trouble in troubles if follows(trouble)]
    moving = [f"{app} is moving to {' and '.join(sorted(to))}" for app, to in moves.items() if to]
    return Incident(
        id=f"site-lost/{site}",
        summary=f"{describe_site(site)} is lost",
        reason="; ".join(filter(None, (f"none of its machines answers: {some(machines)}", some(moving)))),
        remedy="Restore the site's power or network. If it is permanently lost, remove each of its machines",
        fix=argosy("machine", "remove", "MACHINE"),
        details=argosy("machine", "list"),
        consequences=(*consequences, *_of_storage(storage, machines), *_of_quorum(troubles, machines)),
    )


def of_links(
    links: Collection[Link], tunnels: Collection[Link], troubles: Sequence[Trouble], storage: StorageStatus
) -> Incident | None:
    """Hosts cannot connect to each other over ``links``, and the private network carries nothing over ``tunnels``."""
    broken = sorted({*links, *tunnels})
    if not 0 < len(broken) <= LINKS_MAX:
        return None
    ends = {name for link in broken for name in link}
    unheard = sorted({name for link in links for name in link})

    def follows(trouble: Trouble) -> bool:
        if _code_of(trouble) in _OF_LINKS:
            return trouble.machine in ends
        return trouble.kind is Kind.UNIT_UNPLACED and trouble.machine in unheard

    consequences = [trouble.id for trouble in troubles if follows(trouble)]
    members = {member.name for member in storage.members}
    separated = {name for link in broken if members.issuperset(link) for name in link}
    leaseless = {trouble.machine for trouble in troubles if _code_of(trouble) == ProblemCode.LINK_BROKEN}
    consequences += _of_storage(storage, separated | leaseless)
    consequences += _of_network_checks(broken, unheard)
    if links:
        consequences += _of_quorum(troubles, ())
    pairs = some(f"{one} and {other}" for one, other in broken)
    symptom = "they cannot connect to each other" if links else "the private network carries nothing between them"
    remedy = "Check the routes and firewalls between them. To see their addresses" if links else REPAIR_TUNNEL
    if leaseless:  # Such a machine is listed as lost.
        remedy = f"Do not remove {some(sorted(leaseless))} or restore its data. {remedy}"
    return Incident(
        id="link-broken",
        summary=f"the link between {pairs} is broken" if len(broken) == 1 else f"the links between {pairs} are broken",
        reason=f"these machines are up, but {symptom}",
        remedy=remedy,
        fix=argosy("machine", "list") if links else argosy("network", "check", *broken[0]),
        consequences=tuple(consequences),
    )


def of_update(
    halted: Trouble, machine: str, packages: Collection[str], troubles: Sequence[Trouble], storage: StorageStatus
) -> Incident | None:
    """An update has failed on a machine. Return None if the ``halted`` round is its only consequence."""

    def follows(trouble: Trouble) -> bool:
        is_of_daemon = trouble.kind in _CRASHES and trouble.unit in STORAGE_UNITS and trouble.count == 1
        return trouble.machine == machine and (is_of_daemon or _code_of(trouble) in _OF_PROGRAMS)

    explained = _of_storage(storage, [machine])
    consequences = [trouble.id for trouble in troubles if follows(trouble) or trouble.id in explained]
    if not consequences:
        return None
    update = f"the update of {some(packages)}" if packages else "an update"
    return Incident(
        id=f"update-failed/{machine}",
        summary=f"{update} has failed on {machine}",
        reason=halted.reason,
        remedy=halted.remedy,
        fix=halted.fix,
        details=halted.details,
        consequences=(halted.id, *consequences),
    )


def _code_of(trouble: Trouble) -> str:
    """Return the code of a machine's problem, or an empty string for any other trouble."""
    return trouble.id.rpartition("/")[2] if trouble.kind is Kind.MACHINE_PROBLEM else ""


def _of_storage(storage: StorageStatus, machines: Collection[str]) -> tuple[str, ...]:
    """Return the ids of the storage's troubles if these machines account for them."""
    ailing = {member.name for member in storage.members if member.problem}
    if not ailing and storage.health in (Health.BLOCKED, Health.UNKNOWN):  # Monitors that keep electing blame nobody.
        ailing = {member.name for member in storage.members if member.name in machines}
    return _OF_MISSING_MEMBERS if ailing and ailing.issubset(machines) else ()


def _of_quorum(troubles: Iterable[Trouble], lost: Collection[str]) -> tuple[str, ...]:
    """Return the id of the doctor's finding about the quorum's margin, unless another machine may have caused it."""
    causes = (Kind.MACHINE_LOST, Kind.DISK_FULL)
    has_other_cause = any(trouble.kind in causes and trouble.machine not in lost for trouble in troubles)
    return () if has_other_cause else (_QUORUM_MARGIN,)


def _of_network_checks(broken: Iterable[Link], unheard: Iterable[str]) -> Iterator[str]:
    """Yield the ids of what the doctor's own probes find."""
    for name in unheard:
        yield f"unreachable/{name}"
        yield network_finding_id(name, "", Step.SETUP)
    for one, other in broken:
        for step in Step:
            yield network_finding_id(one, other, step)
            yield network_finding_id(other, one, step)


def network_finding_id(machine: str, peer: str, step: str) -> str:
    """Return the id of the finding that a step of ``network check`` has failed."""
    return f"private-network/{machine}/{peer}/{step}"
