"""``argosy doctor``: checks the cluster, and prints each problem with the command that fixes it."""

from __future__ import annotations

import sys
from collections.abc import Hashable, Iterator
from itertools import groupby
from pathlib import Path

import click
import msgspec

from actors.operator.verbs.monitoring import trouble as trouble_verbs
from argosy_core.rules.troubles.costs import ONE_SERVER
from argosy_core.rules.troubles.incidents import has_own_remedy
from argosy_core.rules.troubles.report import NAMES_MAX, Check, Outcome, Problem, Report, by_fix, by_incident, some
from argosy_core.rules.troubles.trouble import Incident, Severity
from argosy_core.rules.wording import counted

from ..doctor import local
from ..doctor.destinations import with_destinations
from ..doctor.examination import UNREACHABLE as NO_HOST
from ..doctor.examination import Examination
from ..doctor.repeats import by_kind, by_remedy, by_wording, first_remedies, kind_of, merged_notes, name_of, wording_of
from ..output import screen
from ..output.show import Answer
from ..output.terminal import visible_line
from ..session import FAILED, UNREACHABLE, USAGE, ClientSession, default_context, die, print_json
from .options import as_json_option, pass_session
lazy from ..doctor.edits import with_edits

_STYLES = {Severity.CRITICAL: "bold red", Severity.WARNING: "bold yellow"}


@click.command("doctor")
@click.option(
    "--skip",
    multiple=True,
    type=click.Choice([check.value for check in Check]),
    metavar="CHECK",
    help=f"Skip a check; repeatable. One of {', '.join(Check)}.",
)
@click.option(
    "--accept",
    multiple=True,
    metavar="ID",
    help=f"Accept a piece of advice for good, instead of checking; repeatable. The ID {ONE_SERVER} stands for all "
    "advice that needs more servers. A report of late writes is accepted until there are newer ones.",
)
@click.option("--no-accept", multiple=True, metavar="ID", help="Undo --accept; repeatable.")
@click.option("--verbose", "-v", is_flag=True, help="Print every finding in full, as in a pipe.")
@as_json_option
@pass_session
def doctor(
    session: ClientSession,
    skip: tuple[str, ...],
    as_json: bool,
    accept: tuple[str, ...] = (),
    no_accept: tuple[str, ...] = (),
    verbose: bool = False,
) -> None:
    """Check the cluster, and print each problem with its fix.

    It also lists what is missing for production, the most costly first. Run the suggested commands, in which words in
    capitals are placeholders, and repeat until nothing is left. In a terminal, findings of one kind are printed once.

    The checks change nothing, and need no quorum. Before it suggests a health check, it tries that in the service's
    container. It exits with 1 if there is a problem, and with 3 if no host responds.
    """
    if session.is_http:
        die(
            f"{session.endpoint} is an HTTP endpoint, which serves only the key-value API; use a transport endpoint "
            "(port 7001 by default)",
            USAGE,
        )
    if accept or no_accept:
        ids = session.fetch(trouble_verbs.ACCEPT.query(accept, no_accept))
        Answer(ids, visible_line(f"accepted advice: {', '.join(ids) or 'none'}")).print(as_json)
        return
    report = Examination(session, [check for check in Check if check not in skip]).run()
    if any(problem.app for problem in report.findings) and not _is_emergency(report):
        report = with_edits(session, report)
    if not _is_emergency(report):
        completed = {finding.id: finding for finding in with_destinations(session, report.findings)}
        report = report.revised(lambda finding: completed[finding.id])
    if report.problems:
        report = local.adapted(report, Path(session.context) if session.context else default_context())
    if as_json:
        print_json(msgspec.to_builtins(report))
    else:
        for line, style in _lines(report, is_brief=sys.stdout.isatty() and not verbose):
            screen.console.print(visible_line(line), style=style, markup=False, highlight=False, soft_wrap=True)
    if report.problems:
        raise SystemExit(UNREACHABLE if any(problem.id == NO_HOST for problem in report.problems) else FAILED)


def _is_emergency(report: Report) -> bool:
    """Return whether the cluster itself is broken, so that further questions would only delay the report."""
    return any(one.severity is Severity.CRITICAL and one.check is Check.QUORUM for one in report.problems)


def _lines(report: Report, is_brief: bool) -> Iterator[tuple[str, str]]:
    """The lines for people, each with its style."""
    incidents = by_incident(report)
    explained = {problem.id for problems in incidents.values() for problem in problems}
    others = [finding for finding in report.findings if finding.id not in explained]
    repeated = [kind for kind in by_kind(others) if len(kind) > 1] if is_brief else []
    folded = {finding.id for kind in repeated for finding in kind}
    blocks = {alike[0].id: _problems(alike) for alike in by_fix(one for one in others if one.id not in folded)}
    printed_edits: set[tuple[str, str]] = set()
    blocks |= {kind[0].id: _kind(kind, printed_edits) for kind in repeated}
    blocks |= {problems[0].id: _incident(incident, problems, is_brief) for incident, problems in incidents.items()}
    for finding in report.findings:
        yield from blocks.get(finding.id, ())
    for notes in report.notes.values():
        yield from ((f"note: {text}", "") for text in (merged_notes(notes) if is_brief else notes))
    by_reason: dict[str, list[str]] = {}
    for gap in report.unchecked:
        by_reason.setdefault(gap.reason, []).append(gap.check)
    for reason, checks in by_reason.items():
        yield f"not checked: {', '.join(checks)} ({reason})", "yellow"
    for outcome, label, style in ((Outcome.UNUSED, "not enabled", "dim"), (Outcome.OK, "ok", "green")):
        names: list[str] = [check for check, found in report.checks.items() if found is outcome]
        if outcome is Outcome.UNUSED:
            names += report.not_enabled
        if names:
            yield f"{label}: {', '.join(names)}", style
    if report.accepted:
        yield f"accepted: {some(finding.id for finding in report.accepted)}", "dim"
    if any(finding.is_advice for finding in report.findings):
        yield f"To live with a risk, accept its id with --accept. If one server is enough, accept {ONE_SERVER}.", "dim"
    if repeated:
        yield "To see each finding with its own id and command, add --verbose.", "dim"
    count = len(report.problems) - len(explained) + len(incidents)
    found = counted(count, "problem") if count else "no problems"
    if report.unchecked:
        found += " in what could be checked"
    missing = report.missing
    if missing:
        found += f"; {counted(len(missing), 'precaution is', 'precautions are')} missing for production"
    yield found, "bold"


def _incident(incident: Incident, consequences: list[Problem], is_brief: bool) -> Iterator[tuple[str, str]]:
    """A cause and its remedy, with the problems that follow from it. The worst of those comes first."""
    severity = consequences[0].severity
    yield f"{severity}: {incident.summary}", _STYLES[severity]
    yield f"  {incident.reason}", ""
    if incident.details:
        yield f"  see: {incident.details}", "dim"
    yield f"  {incident.remedy}:", ""
    yield f"    {incident.fix}", "cyan"
    yield "  Consequences:", ""
    groups = [[problem] for problem in consequences]
    if is_brief:
        groups = [same for kind in by_kind(consequences) for alike in by_remedy(kind) for same in by_wording(alike)]
    for problem, *others in groups:
        likewise = f"; likewise {some(map(name_of, others))}" if others else ""
        yield f"  - {problem.summary}{likewise}", ""
        if has_own_remedy(problem.id):
            yield f"    {problem.reason}. {problem.remedy}:", ""
            yield f"      {problem.fix}", "cyan"
    yield "", ""


def _problems(alike: list[Problem]) -> Iterator[tuple[str, str]]:
    """Problems that have the same fix."""
    for reason, problems in groupby(alike, lambda one: one.reason):
        for problem in problems:
            yield f"{problem.label}: {problem.summary}", _STYLES[problem.severity]
        yield f"  {reason}", ""
    if ids := [one.id for one in alike if one.is_advice]:
        yield f"  id: {', '.join(ids)}", "dim"
    yield from _remedy(problem)
    yield "", ""


def _kind(findings: list[Problem], printed_edits: set[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Findings of one kind, with examples of the first remedies. An application's edit is printed only once."""
    first = findings[0]
    heading = f"{first.label}: {kind_of(first)}, {len(findings)} times: {some(map(name_of, findings))}"
    yield heading, _STYLES[first.severity]
    previous: Hashable = None
    remedies = by_remedy(findings)
    shown, omitted = first_remedies(remedies)
    for alike in shown:
        wordings = by_wording(alike)
        for example, *_ in wordings[:NAMES_MAX]:
            if wording_of(example) != previous:
                yield f"  {example.summary}: {example.reason}", ""
            previous = wording_of(example)
        if unshown := [name_of(one) for worded in wordings[NAMES_MAX:] for one in worded]:
            yield f"  The details differ for {some(unshown)}.", ""
        example = alike[0]
        if len(remedies) > 1:
            yield f"  For {name_of(example)}:", "bold"
        if example.edit and (example.app, example.edit) in printed_edits:
            yield f"  Use the {example.edit_file} of {example.app} above.", ""
        else:
            yield from _remedy(example)
        printed_edits.add((example.app, example.edit))
        if len(alike) > 1 and (len(remedies) > 1 or len(by_fix(alike)) > 1):
            yield f"  Likewise for {some(map(name_of, alike[1:]))}.", ""
    if omitted:
        yield f"  The remedies differ for {some(map(name_of, omitted))}; --verbose prints them.", ""
    if first.is_advice:
        yield f"  id: {kind_of(first)} for all, or one like {first.id}", "dim"
    yield "", ""


def _remedy(problem: Problem) -> Iterator[tuple[str, str]]:
    """Where to find out more about a problem, and how to fix it."""
    if problem.details:
        yield f"  see: {problem.details}", "dim"
    if problem.edit:
        yield f"  Create {problem.edit_file} beside the Compose file of {problem.app}, or merge this into it:", ""
        yield from ((f"    {line}", "green") for line in problem.edit.splitlines())
    if problem.fix:
        yield f"  {problem.remedy}{f' (as root on {problem.fix_on})' if problem.fix_on else ''}:", ""
        yield f"    {problem.fix}", "cyan"
    else:
        yield f"  {problem.remedy}.", ""
