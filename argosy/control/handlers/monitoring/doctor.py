"""The command that checks the whole cluster, and its parts on other hosts.

It changes nothing, and needs no quorum.  The client adds the checks that need more than the right to look.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.cluster_status import ClusterStatus
from actors.operator.verbs.monitoring.trouble import ProbeArguments, RecheckArguments, TroublesArguments
from actors.pace import Pace
from actors.standby.late_writes import LATE_BACKUPS, SearchBackups
from actors.storage.access import cluster_of
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.backups.tasks import backup_unit
from argosy_core.rules.figures.values import SAMPLE_S
from argosy_core.rules.ingress.records import CONFIG
from argosy_core.rules.programs import HAPROXY, LEGO, Program
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import DONE, UNITS, JobEnd, MachineRecord, Role, name_in
from argosy_core.rules.standby.takeover import TAKEOVER, Takeover
from argosy_core.rules.steering.dns import caveat
from argosy_core.rules.steering.records import DNS_SETTINGS, DnsSettings
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.applications import maintenance
from argosy_core.rules.troubles.costs import row_of
from argosy_core.rules.troubles.data import old_copies, rehearsals, unsafe_backups
from argosy_core.rules.troubles.failover.survival import Obstacle
from argosy_core.rules.troubles.infrastructure.distributions import of_distributions, of_programs
from argosy_core.rules.troubles.infrastructure.open_keys import of_listeners
from argosy_core.rules.troubles.report import PROBLEMS_MAX, Check, Findings, Problem, Report, as_problem, some
from argosy_core.rules.troubles.trouble import Kind, Troubles, deploy_again
from argosy_core.store import auth
from kernel.errors import ArgosyError

from ... import accepted_advice
from ...call import Call
from ...conditions import reach_of
from ...fleet_view import LARGE_UNITS
from ...state.app_records import contents, rehearsals_of
from ...state.ingress import config_of
from ...state.volumes import left_copies, returned_copies
from ...troubles import equipment, losses
from ...troubles.availability import failover, survival
from ...troubles.crowding import unevenness
from ...troubles.doctor import (
    backup_schedules,
    distances,
    host_paths,
    hung_services,
    limits,
    old_containers,
    own_proxies,
    precautions,
    production,
    refusing_routes,
    slow_checks,
    standby_copies,
)
from ...troubles.doctor.network import MEMBERS_MAX, Network
from ...troubles.doctor.probes import probe_all
from ...troubles.doctor.stopped import stopped_services
from ...troubles.plans import other_networks, shared_data, shared_names, volatile_paths
from ..backup import cluster_backups
from ..machine.cluster import show_status
from ..traffic.site_outages import unserved_sites
from . import notify
from .troubles import list_troubles, low_disks

#: Seconds to wait for the first figures of hosts that have just started, and between two looks.
FIGURES_S = SAMPLE_S + 1.0
AGAIN_S = 0.5
#: Seconds to wait for the search for late backups, which goes on by itself.
SEARCH_S = 4.0
#: The checks that rest on the stored records.
_OF_RECORDS = (Check.VERSIONS, Check.CERTIFICATES, Check.BACKUPS, Check.HEALTH_CHECKS)


@dataclass(frozen=True, slots=True)
class _Examination:
    """What all checks of one command have in common."""

    call: Call
    findings: Findings
    troubles: Troubles
    status: ClusterStatus
    network: Network
    voters: advice.Voters


class _Row(NamedTuple):
    """A check. One that ``needs_leader`` is left out while the cluster has none."""

    run: Callable[[_Examination], Awaitable[None]]
    needs_leader: bool = False


def _adding(check: Callable[[Call, Findings], Awaitable[None]], needs_leader: bool = False) -> _Row:
    """Return the row of a check that adds its findings itself."""
    return _Row(lambda exam: check(exam.call, exam.findings), needs_leader)


def _listing(problems: Callable[[Call], Awaitable[list[Problem]]], needs_leader: bool = False) -> _Row:
    """Return the row of a check that returns its problems."""

    async def run(exam: _Examination) -> None:
        exam.findings.add(await problems(exam.call))

    return _Row(run, needs_leader)


async def check(call: Call, _: Arguments) -> Report:
    """Make all checks that a host can make."""
    findings = Findings()
    if (searcher := call.actor.system.find(LATE_BACKUPS)) is not None:
        await call.actor.ask_all([(searcher, SearchBackups())], SEARCH_S)
    troubles = await list_troubles(call, TroublesArguments())
    status = await show_status(call, Arguments())
    await call.actor.sleep(0)  # this and the following steps each look at all machines
    network = Network(call, status)
    await call.actor.sleep(0)
    await network.probe()
    exam = _Examination(call, findings, troubles, status, network, voters_of(status, network.silent()))
    await _run(_CHECKS_OF_CLUSTER, exam)
    try:
        await call.fleet.wait_until_ready()
    except ArgosyError as error:
        for one in _OF_RECORDS:
            findings.skip(one, str(error))
    else:
        await _run(_CHECKS_OF_RECORDS, exam)
        for one in _OF_RECORDS if not status.leader else ():
            findings.skip(one, next(iter(troubles.unchecked.values()), "the leader does not answer"))
    if not status.leader:
        findings.skip_rest("the cluster has no leader")
    return await _report(call, findings)


async def recheck(call: Call, args: RecheckArguments) -> list[Problem] | None:
    """Return the failures of one kind, by making only the check that finds them.

    The answer is None if that check is too costly to be repeated every few seconds.
    """
    if args.finding not in _RECHECKS:
        return None
    await call.fleet.wait_until_ready()
    findings = Findings(args.app)
    status = await show_status(call, Arguments())
    await call.actor.sleep(0)
    network = Network(call, status)
    if args.finding in _OF_PROBES or not status.leader:
        await network.probe()
    exam = _Examination(call, findings, Troubles([]), status, network, voters_of(status, network.silent()))
    await _run([_RECHECKS[args.finding]], exam)
    report = await _report(call, findings)
    return [finding for finding in report.findings if row_of(finding.id) == args.finding and not finding.is_advice]


async def _run(rows: Sequence[_Row], exam: _Examination) -> None:
    for row in rows:
        if exam.status.leader or not row.needs_leader:
            await row.run(exam)


async def _check_lost_images(exam: _Examination) -> None:
    if Kind.MACHINE_LOST not in exam.troubles.unchecked:
        exam.findings.add((await losses.lost_images(exam.call))[:PROBLEMS_MAX])


async def _check_cluster(exam: _Examination) -> None:
    """Report the troubles, the quorum, the network and the cluster's authority."""
    findings = exam.findings
    voters = exam.voters
    findings.add_troubles(_with_voters(exam.troubles, voters))
    if exam.status.leader or voters.silent or voters.unable:
        findings.made(Check.QUORUM, await _of_quorum(exam.call, voters))
    else:
        findings.skip(Check.QUORUM, "all voters answer, and have not elected a leader yet")
    findings.add(advice.of_standbys(voters.standby))
    exam.network.report(findings)
    findings.add(advice.of_authority(exam.status.authority_end, exam.status.leader, exam.call.wall()))


async def check_application(call: Call, name: str, obstacles: Sequence[Obstacle]) -> Report:
    """Return the findings of :func:`check` that concern one application, given its obstacles to failover.

    It leaves out the checks that probe or search the machines, so that a status stays quick.
    """
    findings = Findings(name)
    is_large = len(call.fleet.items(UNITS)) > LARGE_UNITS
    troubles = await list_troubles(call, TroublesArguments())
    if Kind.MACHINE_LOST not in troubles.unchecked and not is_large:
        findings.add(await losses.lost_images(call))
    findings.add_troubles(troubles)
    status = await show_status(call, Arguments())
    if status.leader:
        findings.add(await _of_quorum(call, voters_of(status, set())))
    if is_large:
        findings.skip(Check.UNITS, f"with more than {LARGE_UNITS:,} units, only 'argosy doctor' checks precautions")
    else:
        await _check_applications(call, findings, troubles)
    await failover.add(call, findings, {name: obstacles})
    return await _report(call, findings)


async def _report(call: Call, findings: Findings) -> Report:
    await call.actor.sleep(0)
    findings.accept(await accepted_advice.in_effect(call))
    report = findings.report(call.host.cluster)
    completed = {}
    pace = Pace(call.actor)
    for finding in (*report.problems, *report.missing):
        await pace.rows()
        completed[finding.id] = _with_options(call, finding)
    return replace(report.revised(lambda finding: completed[finding.id]), access_ends=call.access_ends)


def _with_options(call: Call, finding: Problem) -> Problem:
    """Give a deployment the files and profiles of the live release, without which it would remove services.

    A trouble keeps its command, which is that of its notification, and may be about another release.
    """
    options = finding.fix.removeprefix(deploy_again(finding.app))
    if not finding.app or finding.is_trouble or options == finding.fix:
        return finding
    record = call.fleet.find(AppRecord, APPS, finding.app)
    may_read = call.access.role is not Role.OPERATOR or finding.app in call.applications
    if record is None or record.invocation is None or not may_read:
        return replace(finding, remedy=f"{finding.remedy} (add your usual options)")
    remedy = f"{finding.remedy}. In the folder of {finding.app}, run"
    return replace(finding, remedy=remedy, fix=record.invocation.command(finding.app) + options)


async def _of_quorum(call: Call, voters: advice.Voters) -> list[Problem]:
    if voters.margin != 0:
        return advice.of_quorum(voters)
    takeover = call.fleet.find(Takeover, TAKEOVER, "")
    if takeover is not None and len(voters.voting) == 1 and not (await call.status()).learners:
        return [advice.no_standby(takeover.first, await equipment.needed(call))]
    troubled = (name_in(REACH, key) for key in call.fleet.items(REACH))
    running = [call.fleet.machine_name(machine) for machine in troubled if reach_of(call.fleet, machine).heard_by]
    return advice.of_quorum(voters, await equipment.needed(call), running)


async def _check_targets(call: Call, findings: Findings) -> None:
    """Report the targets that get no notifications, if the caller may list them."""
    if call.access.role is not Role.OPERATOR:
        with suppress(ArgosyError):  # The check then counts as not made.
            targets = await notify.list_targets(call, Arguments())
            findings.add(advice.failing_target(target.name, target.error) for target in targets if target.error)


async def _check_applications(call: Call, findings: Findings, troubles: Troubles) -> None:
    """Make the checks whose findings the status of an application also shows."""
    await _check_units(call, findings)
    findings.add(list(hung_services.problems(call.fleet, troubles.troubles)))
    findings.add(list(refusing_routes.problems(call.fleet, troubles.troubles)))
    findings.add(slow_checks.problems(call.fleet))
    await distances.check_applications(call, findings)
    await _check_rehearsals(call, findings)


def voters_of(status: ClusterStatus, silent: set[str]) -> advice.Voters:
    """The members in a status; ``silent``: the ids of those that do not answer, which only a leader knows itself."""
    down = {one.id for one in status.members if one.state == "unreachable" or (not status.leader and one.id in silent)}
    voting = [one for one in status.members if one.role != "learner"]
    return advice.Voters(
        status.quorum_margin,
        [one.name for one in voting],
        sorted(one.name for one in voting if one.id in down),
        sorted(one.name for one in voting if one.id not in down and one.cannot_write),
        [one.name for one in status.members if one.role == "learner" and one.id not in down],
        status.broken_links,
    )


def _with_voters(troubles: Troubles, voters: advice.Voters) -> Troubles:
    """Name the voters that a lost quorum lacks."""
    lacking = f"; unresponsive voters: {some(voters.silent)}" if voters.silent else ""
    found = [replace(t, reason=t.reason + lacking) if t.kind is Kind.NO_QUORUM else t for t in troubles.troubles]
    return replace(troubles, troubles=found)


async def _check_machines(
    call: Call, findings: Findings, machines: dict[str, MachineRecord], troubles: Troubles
) -> None:
    fleet = call.fleet
    findings.made(Check.MACHINES)
    await call.actor.sleep(0)
    await _check_software(call, findings)
    exposed = of_listeners(machines.values())
    if exposed and not await call.read(lambda store: auth.state_of(store).enabled, linearizable=False):
        findings.add(exposed)
    findings.add(advice.of_ingresses(await _default_ingresses(call, machines)))
    await _note_dns_provider(call, findings)
    findings.made(Check.CERTIFICATES, await _host_certificates(call))
    deadline = call.actor.now() + FIGURES_S
    while True:
        low, unseen = await low_disks(call, troubles.troubles)
        due = (m for m in unseen if fleet.is_alive(m) and m in machines)
        if fleet.last_seen_s or call.actor.now() > deadline or not any(due):
            break
        await call.actor.sleep(AGAIN_S)
    findings.made(Check.DISKS, [as_problem(trouble) for trouble in low])
    if unseen:
        findings.skip(Check.DISKS, f"{some(map(fleet.machine_name, unseen))}: no current usage data")


async def _check_software(call: Call, findings: Findings) -> None:
    machines = list(call.fleet.machines().values())
    findings.made(Check.VERSIONS, advice.of_versions(machines))
    findings.add(list(of_distributions(machines)))
    findings.add(list(of_programs(machines, await _unused_programs(call))))


async def _host_certificates(call: Call) -> list[Problem]:
    return advice.of_host_certificates(call.fleet.machines(), call.wall())


async def _check_tailscale(call: Call, findings: Findings) -> None:
    await other_networks.check(call, findings, await list_troubles(call, TroublesArguments()))


async def _note_dns_provider(call: Call, findings: Findings) -> None:
    """Say if the DNS provider is untested.  That is no problem, so it leaves the exit status alone."""
    item = await call.read(lambda store: store.live.get(DNS_SETTINGS), linearizable=False)
    if item is not None and (warning := caveat(DnsSettings.load(item.value).provider)):
        findings.note(Check.NETWORK, warning)


async def _default_ingresses(call: Call, machines: dict[str, MachineRecord]) -> int:
    """Return the number of machines that have an ingress only because nobody has limited it."""
    config = config_of(await call.read(lambda store: store.live.get(CONFIG), linearizable=False))
    return len(machines) if config is not None and not config.machine_metadata else 0


async def _unused_programs(call: Call) -> list[Program]:
    config = config_of(await call.read(lambda store: store.live.get(CONFIG), linearizable=False))
    if config is None:
        return [HAPROXY, LEGO]
    programs = []
    if config.machine_metadata:
        # an ingress that is limited to some machines refuses to start there, which is reported as the unit's problem
        programs.append(HAPROXY)
    if not config.acme_dns:
        programs.append(LEGO)
    return programs


async def _check_units(call: Call, findings: Findings) -> None:
    findings.made(Check.UNITS, await stopped_services(call))
    findings.made(Check.UNITS, await unserved_sites(call))
    findings.made(Check.UNITS, await shared_names.problems(call))
    findings.made(Check.UNITS, await shared_data.problems(call))
    findings.add(
        [old_copies.left_by_restore(one) for one in left_copies(call.fleet) if call.fleet.is_alive(one.source)]
    )
    for text in old_copies.about_returned(returned_copies(call.fleet)):
        findings.note(Check.MACHINES, text)
    if call.fleet.items(CLUSTER):
        findings.made(Check.UNITS, await survival.unreplicated(call, findings.application))
    storage = cluster_of(call.fleet.items(CLUSTER).get(CLUSTER))
    if storage is not None and storage.default_sync is None:
        findings.add([advice.slow_default()])
    findings.made(Check.CERTIFICATES, await losses.void_grants(call))
    services = await precautions.survey(call, findings.application)
    findings.add(await precautions.without_memory_limit(call, services))
    findings.made(Check.UNITS, services.open_databases)
    findings.made(Check.UNITS, services.low_limits)
    if services.only_connecting:
        effect = "only opens a connection, so it notices no hang, and automatic updates do not rely on it"
        findings.note(Check.HEALTH_CHECKS, f"the health check of {some(services.only_connecting)} {effect}")
    if services.unread_timers:
        for one in (Check.HEALTH_CHECKS, Check.BACKUPS):
            findings.skip(one, f"the check timed out with {services.unread_timers} timers unread")
        return
    if services.unread:
        findings.skip(Check.HEALTH_CHECKS, f"the check timed out with {services.unread} unit files unread")
    unchecked = list[Problem]()
    pace = Pace(call.actor)
    for problem in precautions.without_health_check(call.fleet, services):
        unchecked.append(problem)
        await pace.rows()
    findings.made(Check.HEALTH_CHECKS, unchecked)
    problems, spread = await precautions.without_backup(call, services)
    unsafe, unknown = await precautions.with_unsafe_backup(call, services)
    findings.made(Check.BACKUPS, problems + unsafe)
    await backup_schedules.check(call, findings, services.backups)
    await standby_copies.check(call, findings)
    await cluster_backups.check(call, findings, services.scheduled)
    findings.miss(await production.missing(call, services, lacks_backups=bool(problems)))
    for service in list(unknown):  # A reboot erases a machine's record of the run, but the cluster has its end.
        if (end := call.fleet.find(JobEnd, DONE, service)) is not None and end.at:
            unknown.remove(service)
            findings.skip(Check.BACKUPS, unsafe_backups.about_forgotten_run(service, end.at))
    if unknown:
        findings.skip(
            Check.BACKUPS,
            f"{some(unknown)}: no backup run is recorded; 'argosy volume backups' shows which backups are safe",
        )
    if omitted := await precautions.left_out(call, services):
        findings.skip(Check.BACKUPS, f"'app backup' leaves out {some(omitted)}")
    if spread:
        findings.skip(Check.BACKUPS, f"{some(spread)}: on several machines, which 'volume backup' does not support")


async def _check_rehearsals(call: Call, findings: Findings) -> None:
    fleet = call.fleet
    for name in sorted(name_in(APPS, key) for key in fleet.items(APPS)):
        record = rehearsals_of(fleet, name)
        app = fleet.find(AppRecord, APPS, name)
        if fleet.unit(backup_unit(name)) is not None:
            findings.note(Check.BACKUPS, rehearsals.about_proof(name, record))
        if app is not None:
            findings.add(maintenance.reminders(name, app, call.wall()))
        if record.schedules and app is not None:
            findings.add(rehearsals.of_updates(name, record, contents(fleet, name, app.current).texts()))
        await call.actor.sleep(0)


def clock_here(call: Call, _: Arguments) -> float:
    """This machine's Unix time."""
    return call.wall()


async def probe_here(call: Call, args: ProbeArguments) -> list[str]:
    """Those of some machines that do not answer this host."""
    probes = await probe_all(call, args.machines[:MEMBERS_MAX], rounds=0)
    return [machine for machine, probe in probes.items() if not probe.answers]


#: The checks in the order of their findings, in which a cause comes before its effects. These need no stored records.
_CHECKS_OF_CLUSTER = (
    _Row(_check_lost_images, needs_leader=True),
    _Row(lambda exam: other_networks.check(exam.call, exam.findings, exam.troubles), needs_leader=True),
    _Row(_check_cluster),
)
#: The checks that follow if this host has the records. Without a leader, nobody knows which machines are lost, so a
#: check that asks them would delay the report of the outage.
_CHECKS_OF_RECORDS = (
    _Row(lambda exam: _check_machines(exam.call, exam.findings, exam.call.fleet.machines(), exam.troubles)),
    _Row(lambda exam: _check_applications(exam.call, exam.findings, exam.troubles), needs_leader=True),
    _adding(host_paths.check_originals, needs_leader=True),
    _adding(volatile_paths.check, needs_leader=True),
    _adding(old_containers.check, needs_leader=True),
    _adding(own_proxies.check, needs_leader=True),
    _listing(unevenness),
    _listing(limits.problems, needs_leader=True),
    _Row(lambda exam: distances.check_sites(exam.call, exam.findings, exam.network.silent()), needs_leader=True),
    _adding(_check_targets, needs_leader=True),
    _adding(failover.check, needs_leader=True),
)
#: The failures that only probes find.
_OF_PROBES = ("unreachable", "clock")
#: The least that must be checked to find each kind of failure.  Checks that search or ask many machines are left out.
_RECHECKS = {
    **dict.fromkeys((*_OF_PROBES, "no-quorum", "quorum-margin", "no-standby", "authority"), _Row(_check_cluster)),
    **dict.fromkeys(("versions", "systems", "program"), _adding(_check_software)),
    **dict.fromkeys(("maintenance", "update", "update-search"), _adding(_check_rehearsals, needs_leader=True)),
    "certificate": _listing(_host_certificates),
    "image-gone": _listing(losses.lost_images, needs_leader=True),
    "no-ingress": _listing(unserved_sites, needs_leader=True),
    "notification": _adding(_check_targets, needs_leader=True),
    "rebuild": _Row(lambda exam: cluster_backups.check(exam.call, exam.findings, set()), needs_leader=True),
    "shared-database": _listing(shared_data.problems, needs_leader=True),
    "shared-names": _listing(shared_names.problems, needs_leader=True),
    "stopped": _listing(stopped_services, needs_leader=True),
    "tailscale": _adding(_check_tailscale, needs_leader=True),
    "void-grant": _listing(losses.void_grants, needs_leader=True),
}
