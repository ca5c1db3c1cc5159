"""Shows the plan of a machine's retirement, and follows the cluster as it carries that out."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import click
import msgspec

from actors.operator.verb import Query
from actors.operator.verbs import retirement as verbs
from actors.operator.verbs.retirement import Lookup, Progress, RetireArguments
from argosy.control.seen import Seen, picked
from argosy_core.rules.retirement.records import Blocker, Phase, Plan, VolumeMove
from argosy_core.rules.troubles.report import some
from argosy_core.rules.troubles.trouble import argosy
from kernel.util.host_port import host_of, is_loopback

from .apps import sites
from .apps.interruptions import stated
from .confirmation import confirm
from .following import Advice, Follower, Pulse, deadline_of
from .output.show import Answer, amount
from .session import FAILED, USAGE, ClientSession, die
lazy from .output.screen import phases

#: Seconds between two questions about the progress.
POLL_S = 0.5
#: The most names that are looked up at once.
_LOOKUPS_MAX = 100


def fetch_plan(session: ClientSession, arguments: RetireArguments, ignore_dns: bool = False) -> Plan:
    """Return the cluster's plan, completed with what this computer's DNS says about the routes."""
    plan = session.fetch(verbs.PLAN.query_of(arguments))
    if plan.hosts and not ignore_dns:
        _check_names(session, plan)
    return plan


def _check_names(session: ClientSession, plan: Plan) -> None:
    behind_nat = [host_of(outer) for own, outer in session.reached_at().items() if host_of(own) in plan.addresses]
    own_names = {*plan.addresses, *behind_nat}
    probes = {host: host.replace("*", "any-name") for host in plan.hosts}
    names = sorted(own_names.union(probes.values()))
    found: dict[str, set[str]] = {}
    for first in range(0, len(names), _LOOKUPS_MAX):
        found |= sites.look_up(names[first : first + _LOOKUPS_MAX])
    own = {address for name in own_names for address in found.get(name, ()) if not is_loopback(address)}
    target = ", ".join(plan.floating) or "the other ingress machines"
    for host, probe in probes.items():
        if stale := own.intersection(found.get(probe, ())):
            remedy = f"Point it at {target}, and wait for its TTL. If visitors get another answer, add --ignore-dns"
            plan.blockers.append(Blocker(f"{host} still resolves to {plan.name} ({some(stale)})", remedy))
    if unanswered := [host for host, probe in probes.items() if probe not in found]:
        remedy = f"Try again, or add --ignore-dns if no name points at {plan.name}"
        plan.blockers.append(Blocker(f"the DNS has not answered for {some(unanswered)}", remedy))


def describe(plan: Plan) -> Iterator[str]:
    """Yield the lines that show a plan, or else what prevents it."""
    if plan.blockers:
        yield f"{plan.name} cannot retire yet, and nothing was changed:"
        for blocker in plan.blockers:
            yield f"- {blocker.reason}"
            yield f"  {blocker.remedy}{':' if blocker.commands else '.'}"
            yield from (f"    {command}" for command in blocker.commands)
        return
    yield f"Retiring {plan.name} will:"
    yield from (f"- {step}" for step in _steps(plan))
    if plan.updates:
        yield "Outside the cluster:"
        yield from (f"- {update}" for update in plan.updates)
    yield from (f"Warning: {warning}" for warning in plan.warnings)


def _steps(plan: Plan) -> Iterator[str]:
    if plan.units:
        yield f"restart on other machines: {some(plan.units)}"
    for move in plan.moves:
        stopped = f"; stopped during the copy: {', '.join(move.stopped)}" if move.stopped else ""
        target = "another machine" if move.is_automatic else move.target_name
        size = f" ({amount(move.size)})" if move.size else ""
        yield f"move {', '.join(move.volumes)}{size} to {target}{stopped}"
    if plan.floating:
        yield f"leave the floating address {', '.join(plan.floating)} to the other machines"
    if plan.storage_members:
        yield f"copy its part of the replicated storage to {', '.join(plan.storage_members)}"
    if plan.images:
        yield f"leave its pushed images ({plan.images}) to other machines"
    if plan.votes:
        yield "hand over its vote"
    yield "remove it from the cluster"


def begin(session: ClientSession, arguments: RetireArguments, plan: Plan, yes: bool) -> Progress:
    """Show the plan, ask a person at a terminal, and begin the retirement."""
    click.echo("\n".join(describe(plan)), err=True)
    if not yes and sys.stdin.isatty():
        facts = picked(plan, "machine", "units", "floating", "storage_members", "votes", "updates")
        facts["moves"] = [picked(move, "volumes", "stopped") | _target_of(move) for move in plan.moves]
        confirm(session, verbs.RETIRE.name, Seen.of(verbs.PLAN.of(arguments), facts), "nothing was changed")
    return session.fetch(verbs.RETIRE.query_of(arguments))


def _target_of(move: VolumeMove) -> dict[str, object]:
    """Return the target of a move as far as the plan shows it."""
    return picked(move, "is_automatic" if move.is_automatic else "target")


def follow(session: ClientSession, progress: Progress) -> Progress:
    """Wait until a retirement is over, or until its machine can no longer tell."""
    with stated(session), _display() as display:
        follower = _RetirementFollower(session, progress, display)
        follower.follow(Lookup(progress))
    return follower.progress


def remove_drained(session: ClientSession, machine: str) -> None:
    """Retire a running machine for ``machine remove``, which moves no data. Exit unless it is seen to be removed."""
    arguments = RetireArguments(machine)
    plan = fetch_plan(session, arguments)
    if plan.blockers or plan.moves or plan.storage_members:
        retire = argosy("machine", "retire", plan.name)
        die(f"{plan.name} is alive, and still needed, so keep it running; '{retire}' moves everything off it", USAGE)
    progress = follow(session, begin(session, arguments, plan, yes=True))
    if progress.phase is not Phase.DONE:
        answer = outcome(progress)
        answer.print(as_json=False)
        raise SystemExit(answer.status)


def outcome(progress: Progress) -> Answer:
    """Say how far a retirement is, and whether its machine may be switched off."""
    data = msgspec.to_builtins(progress)
    name = progress.name
    again = argosy("machine", "retire", name)
    if progress.phase is Phase.DONE:
        return Answer(data, f"{name}: retired; you can switch it off")
    if progress.phase is Phase.CANCELED:
        return Answer(data, error=f"the retirement of {name} has ended: {progress.activity}", status=FAILED)
    if progress.phase is Phase.FAILED:
        error = f"the retirement of {name} has failed: {progress.activity}. Keep it running; '{again}' resumes"
        return Answer(data, error=error, status=FAILED)
    where = " on another machine" if progress.is_own_socket else ""
    return Answer(data, f"{name}: {progress.activity}; keep it running until '{again}'{where} says that it has retired")


class _RetirementFollower(Follower[Lookup]):
    """Follows a retirement until it ends, or the cluster reports that it has stalled."""

    def __init__(self, session: ClientSession, progress: Progress, display: Callable[[Progress], None]) -> None:
        super().__init__(session)
        self.pause_s = POLL_S
        self.deadline = deadline_of(session)
        self.progress = progress
        self._display = display

    def question(self) -> Query[Lookup]:
        return verbs.SHOW.query(self.progress.machine)

    def observe(self, answer: Lookup) -> Pulse:
        if answer.progress is None:
            die(f"the retirement of {self.progress.name} has ended, and it is still a member", FAILED)
        before = self.progress
        self.progress = answer.progress
        if self.progress.phase.is_over:
            return Pulse.FINISHED
        if self.progress.phase is Phase.REMOVAL:
            if self.progress.is_own_socket:
                return Pulse.FINISHED
            if before.phase is not Phase.REMOVAL:
                self.session.learn_voters()
        self._display(self.progress)
        return Pulse.STALLED if self.progress.is_stalled else Pulse.ACTIVE

    def advice(self) -> Advice:
        name = self.progress.name
        cancel = "" if self.progress.phase is Phase.REMOVAL else argosy("machine", "undrain", name)
        return Advice(f"the retirement of {name}, which must keep running", argosy("machine", "retire", name), cancel)


@contextmanager
def _display() -> Iterator[Callable[[Progress], None]]:
    """Show a bar in a terminal, and otherwise a line for each activity. Both go to standard error."""
    if sys.stderr.isatty():
        with phases() as draw:
            yield lambda progress: draw(progress.activity, progress.done_bytes, progress.total_bytes)
        return
    shown = ""

    def say(progress: Progress) -> None:
        nonlocal shown
        if progress.activity != shown:
            shown = progress.activity
            click.echo(f"{progress.name}: {shown}", err=True)

    yield say
