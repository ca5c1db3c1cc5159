"""The tables of advice and failures, and the order that they give to a report."""

import ast
import re
from pathlib import Path

import pytest

from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.acceptance import ACCEPTED_MAX, AcceptedAdvice, checked
from argosy_core.rules.troubles.costs import ADVICE, FAILURES, Cost, cost_of, row_of
from argosy_core.rules.troubles.report import OBSTACLE, Check, Findings, Outcome, Problem
from argosy_core.rules.troubles.trouble import Kind, Severity
from kernel.errors import BadRequest

ROOT = Path(__file__).resolve().parents[3]
#: By the expression that a ``Problem`` is given as its id, the row that it stands for.
INDIRECT = {
    "UNREACHABLE": "unreachable",
    "network_finding_id(machine, peer, row['step'])": "private-network",
    "stem if counts[stem] == 1 else f'{stem}/{counts[stem]}'": OBSTACLE,
}


def finding(finding_id, **fields):
    return Problem(check=Check.UNITS, id=finding_id, summary="", reason="", remedy="", fix=finding_id, **fields)


def _ids_in(source):
    """Yield the expression of each id that a ``Problem`` is given, also through a function's first parameter."""
    nodes = list(ast.walk(ast.parse(source)))
    calls = [node for node in nodes if isinstance(node, ast.Call)]
    for call in calls:
        if ast.unparse(call.func).rpartition(".")[2] != "Problem":
            continue
        for expression in (ast.unparse(keyword.value) for keyword in call.keywords if keyword.arg == "id"):
            builders = {
                node.name
                for node in nodes
                if isinstance(node, ast.FunctionDef) and node.lineno < call.lineno <= node.end_lineno
                if node.args.args and node.args.args[0].arg == expression
            }
            passed = [ast.unparse(other.args[0]) for other in calls if ast.unparse(other.func) in builders]
            yield from passed or [expression]


def _rows_needed_by(source):
    """Yield the name of the row that each finding of a module needs."""
    for expression in _ids_in(source):
        if literal := re.match(r"f?['\"]([a-z][a-z0-9-]*(/[a-z0-9-]+)?)", expression):
            # Advice must not take its rank from a failure or a trouble whose id merely begins alike.
            row = row_of(literal[1])
            yield row if row in ADVICE else literal[1]
        elif not expression.startswith("id_of(Kind."):
            assert expression in INDIRECT, "begin the id with the name of its row, or add it to INDIRECT"
            yield INDIRECT[expression]


def test_every_finding_has_a_row_and_every_row_a_finding():
    sources = (
        path.read_text()
        for package in ("argosy_core/rules", "actors", "argosy/control", "argosy/cli")
        for path in (ROOT / package).rglob("*.py")
    )
    needed = {row for source in sources if "Problem(" in source for row in _rows_needed_by(source)}
    assert needed == {*ADVICE, *FAILURES}


@pytest.mark.parametrize(
    ("source", "row"),
    [
        ("Problem(id='storage/tip')", "storage/tip"),
        ("Problem(id='limit/tip')", "limit/tip"),
        ("report.Problem(id=f'tip/{unit}')", "tip"),
        ("def build(ident):\n    return Problem(id=ident)\nbuild('tip')", "tip"),
    ],
    ids=["below a trouble", "below a failure", "by its module", "through a function"],
)
def test_a_forgotten_row_is_noticed(source, row):
    assert list(_rows_needed_by(source)) == [row]


def test_no_name_is_in_two_tables():
    names = [*Kind, *ADVICE, *FAILURES]
    assert len(names) == len(set(names))
    assert all(Cost.FAILING < row.cost < Cost.UNKNOWN for row in ADVICE.values())


@pytest.mark.parametrize("tip", [advice.slow_default(), *advice.of_ingresses(100), finding("forgotten/x")])
def test_a_missing_backup_ranks_between_failures_and_tips(tip):
    findings = Findings()
    findings.add([tip, advice.no_backup("data", "m1", has_service=False), finding("clock/m1")])
    report = findings.report("cluster")
    assert report.order == ["clock/m1", "no-backup/data", tip.id]
    assert [problem.is_failure for problem in report.problems] == [True, False, False]


def test_a_trouble_of_the_storage_is_not_taken_for_the_advice_about_it():
    assert cost_of("storage/degraded", is_critical=False) is Cost.FAILING


def test_what_is_critical_is_never_advice():
    assert not finding("forgotten", severity=Severity.CRITICAL).is_advice


@pytest.mark.parametrize(("voting", "silent"), [(["m1"], []), (["m1", "m2", "m3"], ["m3"])])
def test_a_lack_of_voters_is_advice_unless_one_has_failed(voting, silent):
    (problem,) = advice.of_quorum(advice.Voters(0, voting, silent, [], []))
    findings = Findings()
    findings.made(Check.QUORUM, [problem])
    findings.accept({"quorum-margin"})
    report = findings.report("cluster")
    assert (len(report.problems), len(report.accepted)) == ((1, 0) if silent else (0, 1))
    assert report.checks[Check.QUORUM] is (Outcome.PROBLEM if silent else Outcome.OK)


def test_an_accepted_id_stands_for_whole_parts_of_ids():
    findings = Findings()
    findings.add(map(finding, ("no-backup/data", "no-backup/data2", "no-backup-password", "no-restart/web")))
    findings.accept({"no-backup/data", "no-restart"})
    assert findings.report("cluster").order == ["no-backup-password", "no-backup/data2"]


def test_one_server_is_enough_only_until_there_is_a_second():
    accepted = AcceptedAdvice(("one-server", "uneven"))
    assert "quorum-margin" in accepted.in_effect(is_one_machine=True)
    assert accepted.in_effect(is_one_machine=False) == {"uneven"}


def test_one_server_does_not_hide_that_a_takeover_has_left_no_standby():
    findings = Findings()
    findings.add([finding("no-standby")])
    findings.accept(AcceptedAdvice(("one-server",)).in_effect(is_one_machine=True))
    assert findings.report("cluster").order == ["no-standby"]


def test_the_accepted_ids_have_a_limit():
    with pytest.raises(BadRequest, match="accepted_max"):
        checked(f"no-backup/{number}" for number in range(ACCEPTED_MAX + 1))
