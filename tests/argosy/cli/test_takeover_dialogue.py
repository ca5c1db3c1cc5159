"""The decisions that ``argosy cluster takeover`` asks for, and how it judges the result."""

from __future__ import annotations

import json
from unittest.mock import Mock

import pytest
from click.testing import CliRunner, Result

from actors.operator.verb import unknown_verb
from actors.operator.verbs.backups.standby import Standing
from argosy.cli.commands.clusters.recovery import cluster_takeover
from argosy.cli.session import ClientSession
from argosy.cli.takeover import report, standby, steps
from argosy_core.rules.rebuild.records import CONFIRMATION
from argosy_core.rules.standby.takeover import Choices, Plan, PlannedVolume, Progress, Row, Stage, Survivors
from transport.errors import RemoteError

VOLUMES = (
    PlannedVolume("shop.up", "shop", backup="a" * 64, data_time=1e9, copy_time=1e9, is_only_copy=True),
    PlannedVolume("shop.rows", "shop", has_survived=True, backup="a" * 64, data_time=1e9),
    PlannedVolume("blog.db", "blog", obstacle="it has no backup"),
)
ROWS = (Row("shop", Stage.DONE), Row("blog", Stage.STOPPED, "blog.db has no backup"))


def examine(found: standby.Found, choices: Choices) -> tuple[Plan, str]:
    undecided = () if choices.survivors else ("shop",)
    return Plan("bravo", "alpha", "", volumes=VOLUMES, undecided=undecided, stopped=("blog",)), ""


@pytest.fixture
def order(monkeypatch: pytest.MonkeyPatch) -> Mock:
    found = standby.Found(Mock(), Standing("bravo", ["alpha"], {"bravo": ""}, []))
    monkeypatch.setattr(standby, "find", Mock(return_value=found))
    monkeypatch.setattr(standby, "examine", examine)
    monkeypatch.setattr(standby, "refusal_here", Mock(return_value=""))
    monkeypatch.setattr(report, "_sites", Mock(return_value=[]))
    monkeypatch.setattr(steps, "follow_applications", Mock(return_value=Progress("alpha", "bravo", 1.0, 2.0, ROWS)))
    monkeypatch.setattr(steps, "_order", order := Mock())
    return order


def run(*options: str, typed: str | None = None) -> Result:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(steps, "sys", Mock(stdin=Mock(isatty=lambda: typed is not None)))
        return CliRunner().invoke(cluster_takeover, options, typed, obj=ClientSession(), catch_exceptions=False)


def test_a_script_is_told_every_missing_decision(order: Mock) -> None:
    result = run()
    assert result.exit_code == 2 and not order.called
    assert f"add --survivors keep|restore and --use-copies and {CONFIRMATION}" in result.stderr
    assert "blog.db: cannot be restored: it has no backup" in result.stdout and "stay stopped: blog" in result.stdout


@pytest.mark.parametrize("typed", ["keep\nn\n", "keep\ny\nn\n"])
def test_one_no_changes_nothing(order: Mock, typed: str) -> None:
    assert run(typed=typed).exit_code == 1 and not order.called


def test_a_person_sees_the_effect_of_the_choice_before_the_confirmation(order: Mock) -> None:
    output = run(typed="restore\ny\ny\n").output
    assert output.index("its later writes are rolled back") < output.index("Is alpha switched off")
    assert order.call_args.args[2] == Choices(Survivors.RESTORE, uses_copies=True)


def test_a_server_that_boots_during_the_questions_is_noticed(order: Mock) -> None:
    standby.refusal_here.return_value = "alpha answers"
    assert "alpha answers" in run(typed="keep\ny\ny\n").stderr and not order.called


def test_a_partial_result_is_no_success(order: Mock) -> None:
    result = run("--survivors=keep", "--use-copies", CONFIRMATION, "--json")
    printed = json.loads(result.stdout)
    assert (result.exit_code, printed["result"]) == (1, "partial")
    assert len({tuple(volume) for volume in printed["plan"]["volumes"]}) == 1
    assert [row["stage"] for row in printed["takeover"]["applications"]] == ["done", "stopped"]


@pytest.mark.parametrize(
    ("rows", "dry_run", "asked"), [(ROWS, False, "bravo"), (ROWS, True, "alpha"), (ROWS[:1], False, "alpha")]
)
def test_a_partial_takeover_can_be_repeated_beside_a_new_standby(
    monkeypatch: pytest.MonkeyPatch, rows: tuple[Row, ...], dry_run: bool, asked: str
) -> None:
    voter, heir = (Standing(name, ["bravo"], {"alpha": "alpha:7001"}, []) for name in ("bravo", "alpha"))
    answers = standby.Found(Mock(), voter, Progress("alpha", "bravo", 1.0, 2.0, rows)), standby.Found(Mock(), heir)
    monkeypatch.setattr(standby, "_ask", Mock(side_effect=answers))
    assert standby.find(Mock(context="", reached_at=dict), dry_run).standing.name == asked


def test_a_standby_of_the_previous_release_gets_its_own_procedure(monkeypatch: pytest.MonkeyPatch) -> None:
    error = unknown_verb("standby.standing", "0.11.0")
    monkeypatch.setattr(standby, "_ask", Mock(side_effect=RemoteError(error.code, str(error))))
    result = run(CONFIRMATION)
    assert result.exit_code == 1 and "run 'argosy cluster recover' on the standby" in result.stderr
