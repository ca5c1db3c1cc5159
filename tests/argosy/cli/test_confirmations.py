"""Every confirmation ties its command to what it has shown, or is listed here with the reason why it needs not."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.operator.command import Command
from argosy.cli.console import allowed
from argosy.control.handlers.monitoring.action_plans import PLANNERS
from argosy.control.seen import Seen, split
from kernel.errors import ArgosyError, BadRequest, Failed

ROOT = Path(__file__).parents[3]
#: The functions that ask, or count down, other than through ``confirm`` and ``count_down`` of ``argosy/cli/confirmation.py``.
UNTIED = {
    "confirmation.py confirm": "It is the mechanism.",
    "confirmation.py count_down": "It is the mechanism.",
    "confirmation.py agrees": "Its callers are listed.",
    "apps/own_project.py confirm_change": "It shows only the name, which the command then sends.",
    "apps/deploying/consent.py _ask": "The release names each accepted harm, and the cluster refuses any other.",
    "commands/traffic/ingress_steering.py ingress_confirm": "Its text is fixed.",
    "commands/clusters/lost_quorum.py _confirm": "No cluster runs, and the machines are probed again afterwards.",
    "commands/clusters/lost_quorum.py _warn_of_losses": "No cluster runs, and the data directory is locked.",
    "commands/plan.py unit_apply": "It sends the token of its plan.",
    "commands/settings.py _require_consent": "The question that follows is tied to the plan, with these risks.",
    "provision/security_updates.py _ask_for_window": "Its caller sets ``session.agreed``.",
    "takeover/steps.py _ask_for_choices": "The order has the digest of its plan.",
    "takeover/steps.py _require": "The order has the digest of its plan.",
}
_QUESTIONS = {"confirm", "prompt", "pause", "getchar", "confirmation_option"}


def asks(node: ast.AST) -> bool:
    match node:
        case ast.Call(func=ast.Attribute(attr="prompt"), keywords=given) if "hide_input" in [k.arg for k in given]:
            return False  # It reads a password.
        case ast.Call(func=ast.Attribute(value=ast.Name(id="click"), attr=name)):
            return name in _QUESTIONS
        case ast.ImportFrom(module="click" | "rich.prompt", names=names):
            return node.module != "click" or any(one.name in _QUESTIONS for one in names)
        case ast.Name(id=name) | ast.Attribute(attr=name) if name in ("agrees", "wait_for_cancel"):
            return True
        case ast.Call(func=ast.Name(id="input")):
            return True
    return False


def askers(source: str) -> Iterator[str]:
    """The names of the functions with a question; ``import`` for one that an import would hide."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and any(map(asks, ast.walk(node))):
            yield node.name
        elif isinstance(node, ast.ImportFrom) and asks(node):
            yield "import"


@pytest.mark.parametrize(
    "line", ["click.confirm('?')", "click.prompt('?')", "input()", "all(map(agrees, x))", "wait_for_cancel('a', 'b')"]
)
def test_a_new_question_is_found(line: str) -> None:
    assert list(askers(f"def command():\n    {line}")) == ["command"]


def test_every_question_in_a_terminal_ties_its_command() -> None:
    sources = {path.relative_to(ROOT / "argosy/cli"): path.read_text() for path in (ROOT / "argosy/cli").rglob("*.py")}
    suspects = {path: text for path, text in sources.items() if re.search(r"click|agrees|_cancel|input|rich", text)}
    found = {f"{path} {name}" for path, text in suspects.items() for name in askers(text)}
    assert found == UNTIED.keys(), "ask with confirm() or count_down() of argosy/cli/confirmation.py"


def test_every_action_of_the_console_has_a_plan_and_goes_through_its_dialog() -> None:
    assert PLANNERS.keys() == allowed.ACTIONS
    scripts = {path.name: path.read_text() for path in (ROOT / "argosy/gateway/page").rglob("*.js")}
    assert {name for name, text in scripts.items() if re.search(r'\b(act|confirm)\(|"dialog"', text)} == {"dialog.js"}
    for action in re.split(r"\nexport ", scripts["actions.js"]):
        if re.search(r"^ +verb: ", action, re.MULTILINE):
            assert " view: " in action and " facts: " in action, action


@pytest.mark.parametrize("verb", sorted(allowed.ACTIONS))
def test_the_console_takes_no_action_for_a_view(verb: str) -> None:
    with pytest.raises(ArgosyError, match="has no view"):
        allowed.check(Command("app.list", {}), [Seen(verb, {}, {})])


@pytest.mark.parametrize(
    ("facts", "answer", "difference"),
    [
        ({"a": 1}, {"a": 1, "size": 7}, ""),
        ({"a": False, "b": [], "c": None}, {}, ""),
        ({"a": [["x"]], "b": {"c": ["y"]}}, {"a": (("x",),), "b": {"c": ("y",)}}, ""),
        ([{"n": 1}], [{"name": "shop.a", "n": 1}, {"name": "blog.a", "n": 2}], ""),
        ([{"n": 1}], [{"name": "shop.a", "n": 1}, {"name": "shop.b", "n": 1}], "view: had 1, has 2"),
        ({"a": 0}, {"a": 2}, "a: was none, is 2"),
        ({"a": 2}, {}, "a: was 2, is none"),
        ({"a": []}, {"a": ["x"]}, "a: had 0, has 1"),
        ({"a": {"x": 1}}, {"a": {"x": 1, "y": 1}}, "a: was"),
        ({"a": 1}, None, "view: was"),
        ({"warnings": ["x", "y"]}, {"warnings": ["y"]}, ""),
        ({"warnings": ["x"]}, {}, ""),
        ({"warnings": ["x"]}, {"warnings": ["y"]}, "new warning: y"),
    ],
)
def test_only_the_facts_count(facts: object, answer: object, difference: str) -> None:
    seen = Seen("view", {}, facts, among={"name": "shop.*"})
    if not difference:
        seen.require(answer)
        return
    with pytest.raises(Failed, match=difference):
        seen.require(answer)


VIEW = {"verb": "app.list", "arguments": {}, "facts": []}


@pytest.mark.parametrize("seen", ["x", [{}], [VIEW] * 5, [VIEW | {"arguments": {"seen": [VIEW]}}]])
def test_malformed_views_are_refused(seen: object) -> None:
    with pytest.raises(BadRequest, match="seen"):
        split(Command("app.rollback", {"seen": seen}))
