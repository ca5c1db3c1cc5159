"""Upgrades the package of a cluster's machines, one at a time, and stops at the first that rolls back.

It uses only commands that hosts of the previous version know.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from actors.operator.command import Command
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import lock as lock_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.update.releases import Subscription
from brain.locks import GUARDED_VOTERS_MIN
from fleet.records import Fitness
from fleet.updates.fitness import fitness, regression
from fleet.version import is_older
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..session import ClientSession
from .package import describe
from .ssh_install import AddError
from .trial import FREE_BYTES_MIN, START_S, Installation, Progress, Trial, release_of

#: Seconds for which a check is repeated before it counts as failed, between two attempts, and for one answer.
CHECK_S, AGAIN_S, ANSWER_S = 30.0, 0.5, 10.0
#: The reason with which the reboot lock is held.
REASON = "upgrade of Argosy"
UNATTENDED = "a machine on trial rolls back by itself, and keeps the reboot lock until the next 'cluster upgrade'"
_NO_ANSWER = (RemoteError, ClientTimeout, UnreachableError)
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
        """``accepts_problems``: keep a version that reports problems of a machine which the previous one did not."""
        self._session = session
        self._report = report
        self._start_s = start_s
        self._accepts_problems = accepts_problems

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
        rows = {row["id"]: row for row in self._call(machine_verbs.LIST())}
        reasons = {one.trial.destination: _obstacle(one, rows, needs_rollback) for one in members}
        if obstacles := [f"{destination}: {why}" for destination, why in reasons.items() if why]:
            raise AddError("\n".join([*obstacles, "no machine was upgraded"]))
        by_id = {member.installed.machine: member for member in members}
        self._unlock({rows[machine]["name"] for machine in by_id})  # after an interrupted upgrade
        leader = self._call(cluster_verbs.STATUS())["leader"]
        order = sorted(by_id, key=lambda one: (rows[one]["role"] == "agent", rows[one]["name"] == leader))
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
        for old, new in sorted({(member.installed.version, member.version) for member in members}):
            if old and is_older(new, old):
                yield f"{old} to {new} is a downgrade, which can lose data: see docs/guides/upgrading.md first"
        rows = self._call(machine_verbs.LIST())
        voters = {row["id"] for row in rows if row["voter"]}
        if len(rows) > 1 and len(voters) < GUARDED_VOTERS_MIN and voters & {one.installed.machine for one in members}:
            yield "with fewer than three voters, a restart loses the quorum: units on other machines may stop"

    def run(self, member: Member) -> str:
        """Upgrade one machine under the reboot lock; returns its name."""
        trial, machine = member.trial, member.installed.machine
        row = self._call(machine_verbs.SHOW(machine=machine))
        name: str = row["name"]
        trial.install_programs(lambda text: self._report(f"{name}: {text}"))
        self._report(f"{name}: copying {member.package.name}")
        trial.copy(member.package)
        self._lock(name, Subscription.of(row["metadata"]).group)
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
        status = self._call(cluster_verbs.STATUS())
        voters = [one["id"] for one in status["members"] if one["role"] != "learner"]
        is_needed = machine in voters and len(voters) >= GUARDED_VOTERS_MIN and status["quorum_margin"] < 1
        return "the quorum needs it; 'argosy cluster status' shows the missing voters" if is_needed else ""

    def _observe(self, machine: str) -> tuple[list[str], bool, dict[str, bool]]:
        row = self._call(machine_verbs.SHOW(machine=machine))
        units = {
            one["unit"]: one["completed"] or (one["active"] == "active" and one["health"] != "failing")
            for one in self._call(unit_verbs.LIST())
            if one["machine"] == row["name"] and one["desired"] == "launched"
        }
        return [] if self._accepts_problems else row["problems"], bool(row["engine"]), units

    def _objection(self, machine: str, before: Fitness) -> str:
        members = self._call(cluster_verbs.STATUS())["members"]
        if any(one["id"] == machine and one["state"] != "active" for one in members):
            return "it does not answer the leader"
        return regression(before, *self._observe(machine))

    def _lock(self, name: str, group: str) -> None:
        wait = self._session.timeout
        if held := next((one for _, one in self._holders() if one["machine"] == name), None):
            raise AddError(f"{name} holds the reboot lock ({held['reason']}); repeat the command when that is over")
        try:
            self._session.try_call(lock_verbs.ACQUIRE(machine=name, group=group, reason=REASON, wait=wait), wait + 10)
        except _NO_ANSWER as error:
            raise AddError(f"{name}: {error}; see 'argosy lock status' and 'argosy cluster status'") from None

    def _unlock(self, names: set[str]) -> None:
        for group, holder in self._holders():
            if holder["machine"] in names and holder["reason"] == REASON:
                self._call(lock_verbs.RELEASE(machine=holder["machine"], group=group, token=holder["token"]))

    def _holders(self) -> list[tuple[str, dict[str, Any]]]:
        return [(lock["group"], one) for lock in self._call(lock_verbs.STATUS()) for one in lock["holders"]]

    def _call(self, command: Command) -> Any:
        """Repeat a command that fails: the host that answers may be the one that restarts."""
        until = time.monotonic() + CHECK_S
        while True:
            try:
                return self._session.try_call(command, ANSWER_S)
            except _NO_ANSWER as error:
                if time.monotonic() > until:
                    raise AddError(f"the cluster does not answer {command.verb}: {error}") from None
            time.sleep(AGAIN_S)


def reinstall(session: ClientSession, trials: Sequence[Trial], package: Path, report: Callable[[str], None]) -> None:
    """For ``machine add --package``: repair the machines whose hosts do not work, then upgrade the others."""
    upgrade = Upgrade(session, report)
    members = [upgrade.inspect(trial, lambda _: package) for trial in trials]
    for member in members:
        if not member.installed.holds_lease:
            upgrade.repair(member)
    if working := [member for member in members if member.installed.holds_lease and not member.is_current]:
        due = upgrade.plan(working, needs_rollback=False)
        for risk in upgrade.risks(due):
            report(f"warning: {risk}")
        for member in due:
            upgrade.run(member)


def _obstacle(member: Member, rows: dict[str, dict[str, Any]], needs_rollback: bool) -> str:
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


def _why_no_rollback(installed: Installation, row: dict[str, Any]) -> str:
    if row["slot"]:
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
