"""Gets a host's report, and adds what only the client can check."""

from __future__ import annotations

import math
import time
from collections.abc import Collection

import msgspec
from msgspec.structs import replace

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs.monitoring import notify as notify_verbs
from actors.operator.verbs.monitoring import trouble as trouble_verbs
from actors.operator.verbs.traffic import network as network_verbs
from argosy_core.rules.network.check import Result
from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.incidents import network_finding_id
from argosy_core.rules.troubles.infrastructure.machines import RESTART_HOST
from argosy_core.rules.troubles.report import Check, Findings, Problem, Report, some
from argosy_core.rules.troubles.trouble import Kind, Severity, argosy, id_of
from transport import ca
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..apps import sites, visitors
from ..session import ClientSession, ExpiredContext, default_context, with_context
from . import entrances

#: The id of the problem that no host answers.
UNREACHABLE = "unreachable"
_NO_LEADER = "the cluster has no leader"
_NO_ANSWER = (RemoteError, ClientTimeout, UnreachableError)


class Examination:
    """One run of the doctor."""

    def __init__(self, session: ClientSession, checks: Collection[Check]) -> None:
        self._session = session
        self._checks = checks
        self._findings = Findings()
        self._cluster = ""
        self._access_ends: float | None = None

    def run(self) -> Report:
        """Make the checks."""
        checks = self._checks
        try:
            self._ask_host()
        except _NO_ANSWER as error:
            self._findings.skip_rest("no host has answered")
            self._findings.add([_unreachable(self._session.endpoints, error)])
            checks = list(Check)  # to leave one out might hide this problem
        else:
            if id_of(Kind.NO_QUORUM) not in self._findings:  # Further questions would only delay that report.
                self._check_from_here()
        self._check_context()
        self._findings.skip_rest("the responding host runs an earlier version of Argosy")
        return replace(self._findings.report(self._cluster, checks), access_ends=self._access_ends)

    def _check_from_here(self) -> None:
        if Check.NETWORK in self._checks:
            self._check_entrances()
        if Check.PRIVATE_NETWORK in self._checks:
            self._check_private_network()
        if Check.NOTIFICATIONS in self._checks:
            self._check_notifications()

    def _check_context(self) -> None:
        """The caller's access ends with its certificate, or with its role."""
        if (identity := self._session.identity()) is not None:
            valid = ca.validity(identity.certificate)
            path = self._session.context or str(default_context())
            name = ca.common_name(identity.certificate).partition(".")[0]
            start = valid.start.timestamp()
            end = min(valid.end.timestamp(), self._access_ends or math.inf)
            self._findings.add(advice.of_context(path, name, start, end, time.time(), end != self._access_ends))

    def _ask_host(self) -> None:
        report = msgspec.convert(self._session.try_call(trouble_verbs.DOCTOR()), Report)
        self._cluster, self._access_ends = report.cluster, report.access_ends
        self._findings.add_report(report)

    def _check_entrances(self) -> None:
        try:
            if not self._session.try_call(cluster_verbs.RAFT_STATUS())["leader"]:
                return  # the host's report says so
            problems, silent = entrances.probe(self._session)
        except _NO_ANSWER as error:
            self._findings.skip(Check.NETWORK, str(error))
            return
        self._findings.add(problems)
        for host, note in visitors.notes(self._session, sites.look_up).items():
            self._findings.note(Check.NETWORK, f"{host}: {note}")
        if silent:
            self._findings.skip(
                Check.NETWORK, f"the ingress of {some(silent)}: none of its ports is reachable from this computer"
            )

    def _check_notifications(self) -> None:
        check = Check.NOTIFICATIONS
        findings = self._findings
        try:
            if not self._session.try_call(cluster_verbs.RAFT_STATUS())["leader"]:
                findings.skip(check, _NO_LEADER)
                return
            targets = self._session.try_call(notify_verbs.LIST())
        except _NO_ANSWER as error:
            findings.skip(check, str(error))
            return
        findings.made(check, (advice.failing_target(one["name"], one["error"]) for one in targets if one["error"]))
        if untried := [one["name"] for one in targets if one["state"] == "untried"]:
            findings.skip(check, f"{some(untried)}: never tried; run 'argosy notify test'")
        if not targets:
            findings.not_used(check)

    def _check_private_network(self) -> None:
        check = Check.PRIVATE_NETWORK
        findings = self._findings
        try:
            states = self._session.try_call(network_verbs.STATUS())
            if any(row["state"] == "unknown" for row in states):
                findings.skip(check, _NO_LEADER)
                return
            if not states:
                findings.not_used(check)
                return
            rows = self._session.try_call(network_verbs.CHECK())
        except _NO_ANSWER as error:
            findings.skip(check, str(error))
            return
        lost = {row["machine"] for row in states if row["state"] == "lost"}
        failed = [row for row in rows if row["result"] == Result.FAILED and row["machine"] not in lost]
        findings.made(check, [_broken(row) for row in failed])
        skipped: dict[str, set[str]] = {"lost": lost} if lost else {}
        for row in rows:
            if row["result"] == Result.SKIPPED:
                skipped.setdefault(row["detail"], set()).add(row["machine"])
        for why, machines in skipped.items():
            findings.skip(check, f"{some(machines)}: {why}" if any(machines) else why)


def _unreachable(endpoints: list[str], error: Exception) -> Problem:
    is_refused = isinstance(error, ExpiredContext) or (
        isinstance(error, RemoteError) and error.code == "unknown_caller"
    )
    return Problem(
        check=Check.QUORUM,
        id=UNREACHABLE,
        severity=Severity.CRITICAL,
        summary="the cluster rejects the credentials in your context"
        if is_refused
        else f"no answer from {some(endpoints)}",
        reason=str(error) if is_refused else with_context(error),
        remedy=advice.NEW_CONTEXT
        if is_refused
        else "Check --context and your network connection. If the hosts are down, start them",
        fix=argosy("access", "grant", "NAME", "--role", "ROLE") if is_refused else RESTART_HOST,
        fix_on="" if is_refused else "each voter",
    )


def _broken(row: dict[str, str]) -> Problem:
    """A failed step of ``network check``, whose text names the cause."""
    machine = row["machine"]
    peer = row["peer"]
    where = f"from {machine} to {peer}" if peer else f"on {machine}"
    return Problem(
        check=Check.PRIVATE_NETWORK,
        id=network_finding_id(machine, peer, row["step"]),
        severity=Severity.CRITICAL,
        machine=machine,
        summary=f"the private network is broken {where} ({row['step']})",
        reason=row["detail"],
        remedy="Fix the cause. To reapply the network configuration and test it",
        fix=argosy("network", "check", *filter(None, (machine, peer))),
    )
