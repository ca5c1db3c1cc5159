"""Upgrades the package of a cluster's machines, and stops at the first that rolls back.

It uses only commands that hosts of the previous version know.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from actors.operator.arguments import PAGE_MAX
from actors.operator.verb import Query
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import lock as lock_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.lock_status import HolderStatus
from actors.operator.verbs.machine import MachineRow
from actors.operator.verbs.rows import UnitRow
from actors.operator.verbs.unit_status import PageRow
from actors.update.releases import Subscription
from argosy_core.rules import window
from argosy_core.rules.records import Fitness
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.unitfile import names as unit_names
from argosy_core.rules.unitfile import parser
from argosy_core.rules.updates.fitness import fitness, regression
from argosy_core.rules.updates.newer_settings import LISTED_MAX, service_in, service_of
from argosy_core.rules.updates.rollbacks import about_unreadable
from argosy_core.rules.version import VERSION, is_older, sort_key
from argosy_core.store.locks import GUARDED_VOTERS_MIN
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..session import ClientSession
from ..window import VersionRefused
from .package import describe
from .ssh_install import AddError
from .trial import FREE_BYTES_MIN, START_S, Installation, Progress, Trial, release_of
from .waves import Agent, Wave

#: Seconds for which a check is repeated before it counts as failed, between two attempts, and for one answer.
CHECK_S = 30.0
AGAIN_S = 0.5
ANSWER_S = 10.0
#: The reason with which the reboot lock is held.
REASON = "upgrade of Argosy"
UNATTENDED = "a machine on trial rolls back by itself, and keeps the reboot lock until the next 'cluster upgrade'"
_NO_ANSWER = (RemoteError, ClientTimeout, UnreachableError)
#: For each place in a wave, so many agents are considered.
_CANDIDATES = 4
_STEPS = {
    "installing": "installing",
    "starting": "starting the new host on trial",
    "keeping": "healthy: keeping this version",
    "rolling-back": "rolling back",
}
_ENDS = {"rolled-back": "was rolled back", "unchanged": "is unchanged"}


@dataclass(frozen=True, slots=True)
class Member:
    """A machine, and the package that it is to get."""

    trial: Trial
    installed: Installation
    package: Path
    version: str
    is_current: bool  # it has this build


class Upgrade:
    """The steps of an upgrade, in their order; they raise :class:`AddError`."""

    def __init__(
        self,
        session: ClientSession,
        report: Callable[[str], None],
        start_s: int = START_S,
        accepts_problems: bool = False,
    ) -> None:
        """With ``accepts_problems``, a machine keeps a version despite new problems, and the harms of a downgrade."""
        self._session = session
        self._report = report
        self._start_s = start_s
        self._accepts_problems = accepts_problems
        self._rows: dict[str, MachineRow] = {}  # the machines by id, as they were when the upgrade was planned
        self._singles: dict[str, bool] = {}  # by unit; see _is_single
        self._excused = set[str]()  # the services and units whose harm the operator has accepted

    def inspect(self, trial: Trial, package_for: Callable[[str], Path]) -> Member:
        """Check a machine; ``package_for`` gives the package for an architecture."""
        progress = trial.progress()
        if progress.is_running:
            self._report(f"{trial.destination}: waiting for an earlier upgrade to end")
        while progress.is_running:
            progress = trial.await_change(progress)
        if progress.state:
            self._report(f"{trial.destination}: an earlier upgrade has ended: {progress.state} {progress.reason}")
            trial.clean_up()
        installed = trial.inspect()
        package = package_for(installed.architecture)
        wanted = describe(package)
        if wanted.architecture != installed.architecture:
            raise AddError(f"{trial.destination} is {installed.architecture}, but {package} is {wanted.architecture}")
        version = release_of(wanted.version)
        return Member(
            trial, installed, package, version, (version, wanted.build) == (installed.version, installed.build)
        )

    def repair(self, member: Member) -> None:
        """Install the package on a machine whose host does not work; this needs no quorum."""
        self._report(
            f"{member.trial.destination}: its host holds no lease; installing {member.version} without a trial"
        )
        member.trial.copy(member.package)
        member.trial.install_unguarded()

    def plan(self, members: Sequence[Member], needs_rollback: bool = True) -> list[Member]:
        """The machines that need their package: voters before agents, and the leader as the last voter."""
        rows = self._rows = {row.id: row for row in self._fetch(machine_verbs.LIST.query())}
        reasons = {one.trial.destination: _obstacle(one, rows, needs_rollback) for one in members}
        if obstacles := [f"{destination}: {why}" for destination, why in reasons.items() if why]:
            raise AddError("\n".join([*obstacles, "no machine was upgraded"]))
        _refuse_gap([one for one in members if not one.is_current], running_in(list(rows.values()), members))
        by_id = {member.installed.machine: member for member in members}
        self._unlock({rows[machine].name for machine in by_id})  # after an interrupted upgrade
        leader = self._fetch(cluster_verbs.STATUS.query()).leader
        order = sorted(by_id, key=lambda one: (rows[one].role == "agent", rows[one].name == leader))
        return [by_id[machine] for machine in order if not by_id[machine].is_current]

    def risks(self, members: Sequence[Member], is_assembled: bool = False) -> Iterator[str]:
        """What the operator must know first; ``is_assembled``: the operator has not chosen the packages."""
        for member in members:
            if 2 * member.installed.load_s > self._start_s:
                yield (
                    f"{member.trial.destination} needs {member.installed.load_s} s to load Argosy, so a rollback may "
                    "come too late for its units: drain it, and raise --start-timeout of 'cluster upgrade'"
                )
        compiled = [member for member in members if is_assembled and member.installed.is_compiled]
        for package in sorted({member.package for member in compiled}):
            if not describe(package).is_compiled:
                names = ", ".join(member.trial.destination for member in compiled if member.package == package)
                yield (
                    f"{names} would lose the compiled modules, and become slower: "
                    f"use --package with the file from 'make deb', or with {package} to do without them"
                )
        rows = self._fetch(machine_verbs.LIST.query())
        announced = {row.id: row.argosy for row in rows}  # A machine without the package states its version only there.
        changes = {(one.installed.version or announced.get(one.installed.machine), one.version) for one in members}
        downgrades = [(old, new) for old, new in changes if old and is_older(new, old)]
        for old, new in sorted(downgrades, key=lambda change: [sort_key(version) for version in change]):
            yield f"{old} to {new} is a downgrade, which can lose data: see docs/guides/upgrading.md first"
        if downgrades:
            yield from self._harms(min((new for _, new in downgrades), key=sort_key))
        voters = {row.id for row in rows if row.voter}
        if len(rows) > 1 and len(voters) < GUARDED_VOTERS_MIN and voters & {one.installed.machine for one in members}:
            yield "with fewer than three voters, a restart loses the quorum: units on other machines may stop"

    def _harms(self, wanted: str) -> Iterator[str]:
        """A failed check is a risk too, because the downgrade may be the repair of a version that does not answer."""
        try:
            settings = self._fetch(unit_verbs.NEWER_SETTINGS.query(argosy=wanted))
        except AddError as error:
            yield f"the downgrade may stop services, which could not be listed: {error}"
            return
        if self._accepts_problems:
            self._excused = set(map(service_in, settings))
        if settings:
            yield f"the downgrade stops services, because {wanted} {about_unreadable(settings, LISTED_MAX)}"

    def check_slots(self, members: Sequence[Member], parallel: int) -> None:
        """Refuse to take more agents at a time than their reboot locks allow; ``members`` are those of the plan."""
        groups = [self._group_of(member) for member in members if self._is_agent(member)]
        known = {lock.group: lock.max for lock in self._fetch(lock_verbs.STATUS.query())}
        slots = {group: known.get(group, 1) for group in groups}
        if parallel > 1 and (total := sum(slots.values())) < min(parallel, len(groups)):
            group = max(slots, key=groups.count)
            raise AddError(
                f"--parallel {parallel}: the reboot lock allows {total} at a time, so no machine was upgraded; run "
                f"'argosy lock set-max {parallel} --group {group}' first, and set it back to {slots[group]} afterwards"
            )

    def run_all(self, members: Sequence[Member], parallel: int = 1) -> list[str]:
        """Upgrade the members of the plan, and return their names.  Only agents are taken several at a time."""
        waiting = list(members)
        upgraded = list[str]()
        while waiting:
            wave = self._next_wave(waiting, parallel) if parallel > 1 and self._is_agent(waiting[0]) else waiting[:1]
            upgraded += self._run_together(wave) if len(wave) > 1 else [self.run(wave[0])]
            done = {member.installed.machine for member in wave}
            waiting = [member for member in waiting if member.installed.machine not in done]
        return upgraded

    def _is_agent(self, member: Member) -> bool:
        return self._rows[member.installed.machine].role == "agent"

    def _group_of(self, member: Member) -> str:
        return Subscription.of(self._rows[member.installed.machine].metadata).group

    def _next_wave(self, waiting: Sequence[Member], parallel: int) -> list[Member]:
        """The first agent, and those that may go with it as the units are placed now."""
        wave = Wave({lock.group: lock.available for lock in self._fetch(lock_verbs.STATUS.query())}, self._dispensable)
        chosen = list[Member]()
        notes = list[str]()
        for member in waiting[: _CANDIDATES * parallel]:
            name = self._rows[member.installed.machine].name
            if why := wave.add(self._agent(member, name)):
                notes.append(f"{name} waits: {why}")
                continue
            chosen.append(member)
            if len(chosen) == parallel:
                return chosen
        if notes:
            self._report(notes[0])
        return chosen

    def _agent(self, member: Member, name: str) -> Agent:
        """Describe a machine by the units that run well there, and by the daemons of the storage in any state."""
        rows = [row for row in self._units_on(name) if _runs_well(row) or row.unit in STORAGE_UNITS]
        applications = {row.app for row in rows if row.app and self._is_single(row.unit)}
        return Agent(self._group_of(member), tuple(row.unit for row in rows), frozenset(applications))

    def _is_single(self, unit: str) -> bool:
        """Whether a unit is neither an instance of a template nor a global unit with several copies."""
        if unit_names.parse(unit).template:
            return False
        if unit not in self._singles:
            rows = self._fetch(unit_verbs.PAGE.query(unit=unit, limit=1)).rows
            self._singles[unit] = all(row.copies == 1 for row in rows)
        return self._singles[unit]

    def _dispensable(self, unit: str) -> int:
        """How many more instances of a unit's template may be down; of a global unit, up to half of its copies."""
        template = unit_names.parse(unit).template
        page = self._fetch(unit_verbs.PAGE.query(unit=template or unit, limit=1))
        if not template:
            down = sum(not _runs_well(row) for row in page.rows)  # these are the worst of its copies
            return page.rows[0].copies // 2 - down if down < len(page.rows) else 0
        if not page.total:  # it has been destroyed meanwhile
            return 0
        down = sum(count for state, count in page.counts.items() if state not in ("active", "inactive", "completed"))
        try:
            spec = parser.load(unit, self._fetch(unit_verbs.CAT.query(unit=page.rows[0].unit)))[0]
            allowed = spec.unavailable_of(page.counts.get("active", 0) + down)
        except ValueError:  # only the hosts' version reads this file
            allowed = 1
        return allowed - down

    def _run_together(self, wave: Sequence[Member]) -> list[str]:
        """Upgrade several machines at once.  If one fails, the others still end their trials."""

        def run(member: Member) -> str:
            with closing(self._session.twin()) as session:
                own = Upgrade(session, self._report, self._start_s, self._accepts_problems)
                own._rows = self._rows
                own._excused = self._excused
                return own.run(member)

        threads = ThreadPoolExecutor(len(wave))
        runs = [threads.submit(run, member) for member in wave]
        threads.shutdown(wait=False)  # after an interruption, the threads end when their connections are closed
        wait(runs)
        if failures := [str(error) for future in runs if isinstance(error := future.exception(), AddError)]:
            raise AddError("\n".join(failures))
        return [future.result() for future in runs]

    def run(self, member: Member) -> str:
        """Upgrade one machine under the reboot lock; returns its name."""
        trial = member.trial
        machine = member.installed.machine
        row = self._fetch(machine_verbs.SHOW.query(machine=machine))
        name = row.name
        trial.install_programs(lambda text: self._report(f"{name}: {text}"))
        self._report(f"{name}: copying {member.package.name}")
        trial.copy(member.package)
        self._lock(name, Subscription.of(row.metadata).group)
        try:
            if why := _persistent(lambda: self._quorum_needs(machine)):
                raise AddError(f"{name} cannot restart: {why}")
            before = fitness(*self._observe(machine))
        except AddError:
            self._unlock({name})
            raise
        try:
            if why := _why_no_rollback(member.installed, row):
                self._report(f"{name}: warning: installing without a rollback, because {why}")
                end = _install_unguarded(trial)
            else:
                trial.begin(member.installed.version, self._start_s)
                end = self._follow(name, trial, lambda: self._objection(machine, before))
        except AddError as error:
            raise AddError(f"contact with {name} was lost during its upgrade; {UNATTENDED}\n{error}") from None
        log = trial.log()
        if end.state != "kept" and end.state not in _ENDS:
            raise AddError(
                f"{name} has failed, and keeps the reboot lock: {end.reason or 'its trial was stopped'}; "
                f"'argosy machine add {trial.destination} --package FILE' installs a version that works\n{log}".strip()
            )
        trial.clean_up()
        self._unlock({name})
        if end.state != "kept":
            raise AddError(f"{name} {_ENDS[end.state]}, and the upgrade stops here: {end.reason}\n{log}".strip())
        if why := _persistent(lambda: self._objection(machine, before)):
            raise AddError(f"{name} has {member.version}, but the upgrade stops here: {why}")
        return name

    def _follow(self, name: str, trial: Trial, objection: Callable[[], str]) -> Progress:
        progress = Progress(True, "", "")
        while (progress := trial.await_change(progress)).is_running:
            if progress.state == "healthy":
                trial.judge(_persistent(objection))
            elif progress.state in _STEPS:
                self._report(f"{name}: {_STEPS[progress.state]}")
        return progress

    # -- the cluster's view -----------------------------------------------------------------------

    def _quorum_needs(self, machine: str) -> str:
        """The lock counts leases, and that of a restart outlasts its host: ask the leader who answers."""
        status = self._fetch(cluster_verbs.STATUS.query())
        voters = [one.id for one in status.members if one.role != "learner"]
        is_needed = machine in voters and len(voters) >= GUARDED_VOTERS_MIN and status.quorum_margin < 1
        is_missing = any(one.state != "active" or one.cannot_write for one in status.members if one.id in voters)
        return (
            "the quorum needs it; 'argosy cluster status' shows the missing voters" if is_needed and is_missing else ""
        )

    def _observe(self, machine: str) -> tuple[list[str], bool, dict[str, bool]]:
        """Return what works on a machine.  A completed job is left out, because it may run again at any time."""
        row = self._fetch(machine_verbs.SHOW.query(machine=machine))
        judged = (one for one in self._units_on(row.name) if self._excused.isdisjoint((one.unit, service_of(one.unit))))
        units = {unit.unit: _runs_well(unit) for unit in judged if not unit.completed}
        problems = [] if self._accepts_problems else row.problems or []
        return problems, bool(row.engine), units

    def _units_on(self, name: str) -> list[PageRow]:
        """The rows of the units that are to run on a machine."""
        page = self._fetch(unit_verbs.PAGE.query(machine=name, limit=PAGE_MAX))
        rows = page.rows
        for offset in range(PAGE_MAX, page.total, PAGE_MAX):
            rows += self._fetch(unit_verbs.PAGE.query(machine=name, offset=offset, limit=PAGE_MAX)).rows
        return [row for row in rows if row.machine == name and row.desired == "launched"]

    def _objection(self, machine: str, before: Fitness) -> str:
        members = self._fetch(cluster_verbs.STATUS.query()).members
        if any(one.id == machine and one.state != "active" for one in members):
            return "it does not answer the leader"
        return regression(before, *self._observe(machine))

    def _lock(self, name: str, group: str) -> None:
        wait_s = self._session.timeout
        if held := next((one for _, one in self._holders() if one.machine == name), None):
            raise AddError(f"{name} holds the reboot lock ({held.reason}); repeat the command when that is over")
        try:
            self._session.try_call(
                lock_verbs.ACQUIRE(machine=name, group=group, reason=REASON, wait=wait_s), wait_s + 10
            )
        except _NO_ANSWER as error:
            raise AddError(f"{name}: {error}; see 'argosy lock status' and 'argosy cluster status'") from None

    def _unlock(self, names: set[str]) -> None:
        for group, holder in self._holders():
            if holder.machine in names and holder.reason == REASON:
                self._fetch(lock_verbs.RELEASE.query(machine=holder.machine, group=group, token=holder.token))

    def _holders(self) -> list[tuple[str, HolderStatus]]:
        return [(lock.group, one) for lock in self._fetch(lock_verbs.STATUS.query()) for one in lock.holders]

    def _fetch[Answer](self, query: Query[Answer]) -> Answer:
        """Repeat a command that fails: the host that answers may be the one that restarts."""
        until = time.monotonic() + CHECK_S
        while True:
            try:
                return self._session.try_fetch(query, ANSWER_S)
            except _NO_ANSWER as error:
                if isinstance(error, VersionRefused):
                    raise AddError(str(error)) from None
                if time.monotonic() > until:
                    raise AddError(f"the cluster does not answer {query.command.verb}: {error}") from None
            time.sleep(AGAIN_S)


def reinstall(
    session: ClientSession, trials: Sequence[Trial], package: Path, report: Callable[[str], None]
) -> list[Trial]:
    """For ``machine add --package``: repair the machines whose hosts do not work, then upgrade the others.

    Return those that were repaired. Their hosts are not awaited here, because there may be no quorum yet.
    """
    upgrade = Upgrade(session, report)
    members = [upgrade.inspect(trial, lambda _: package) for trial in trials]
    broken = [member for member in members if not member.installed.holds_lease]
    if broken:
        _refuse_gap(broken, _still_running(session, broken))
    for member in broken:
        upgrade.repair(member)
    if working := [member for member in members if member.installed.holds_lease and not member.is_current]:
        due = upgrade.plan(working, needs_rollback=False)
        for risk in upgrade.risks(due):
            report(f"warning: {risk}")
        for member in due:
            upgrade.run(member)
    return [member.trial for member in broken]


def running_in(rows: Sequence[MachineRow], members: Sequence[Member] = ()) -> dict[str, str]:
    """Return the versions by name.  A lost machine is left out: if it returns too late, the hosts refuse it."""
    versions = {row.name: row.argosy or "" for row in rows if row.state != "lost"}
    names = {row.id: row.name for row in rows}
    # A machine with slots does not run its package.
    launched = {row.id for row in rows if row.slot}
    packaged = (one.installed for one in members if one.installed.version and one.installed.machine not in launched)
    return versions | {names[one.machine]: one.version for one in packaged}


def _still_running(session: ClientSession, broken: Sequence[Member]) -> dict[str, str]:
    """Return the versions of the other machines.  If all hosts are stopped, any version may follow."""
    try:
        rows = session.try_fetch(machine_verbs.LIST.query(), ANSWER_S)
    except VersionRefused as error:
        raise AddError(str(error)) from None
    except _NO_ANSWER:
        return {}
    repaired = {member.installed.machine for member in broken}
    return running_in([row for row in rows if row.id not in repaired])


def _refuse_gap(members: Sequence[Member], running: Mapping[str, str]) -> None:
    for version in sorted({member.version for member in members}):
        why = window.refusal_to_install(version, running)
        if not why and running and not window.may_share(VERSION, version):
            why = f"this client has Argosy {VERSION}, and cannot check hosts of {version}; use their client"
        if why:
            raise AddError(f"{why}\nno machine was upgraded")


def _runs_well(row: UnitRow) -> bool:
    return row.active == "active" and row.health != "failing"


def _obstacle(member: Member, rows: dict[str, MachineRow], needs_rollback: bool) -> str:
    """Why a machine cannot be upgraded; ``rows``: the cluster's machines by id."""
    installed = member.installed
    if installed.machine not in rows:
        return "it belongs to another cluster"
    remedy = f"'argosy machine add {member.trial.destination} --package FILE'"
    if not installed.holds_lease:
        return f"its host holds no lease; {remedy} reinstalls it"
    if needs_rollback and not member.is_current and (why := _why_no_rollback(installed, rows[installed.machine])):
        return f"{why}; {remedy} installs without a rollback"
    return ""


def _why_no_rollback(installed: Installation, row: MachineRow) -> str:
    if row.slot:
        return "its host runs from update slots, which only 'argosy release rollout' changes"
    if not installed.version:
        return "Argosy was not installed from a package there"
    if installed.free_bytes < FREE_BYTES_MIN:
        return f"/opt has {installed.free_bytes >> 20} MiB free, and a rollback needs {FREE_BYTES_MIN >> 20}"
    return ""


def _install_unguarded(trial: Trial) -> Progress:
    try:
        trial.install_unguarded()
    except AddError as error:
        return Progress(False, "failed", str(error))
    why = _persistent(lambda: "" if trial.inspect().holds_lease else "the new host holds no lease")
    return Progress(False, "failed" if why else "kept", why)


def _persistent(objection: Callable[[], str]) -> str:
    """An objection that lasts for :data:`CHECK_S`; empty as soon as there is none."""
    until = time.monotonic() + CHECK_S
    try:
        while (found := objection()) and time.monotonic() < until:
            time.sleep(AGAIN_S)
    except AddError as error:
        return str(error)
    return found
