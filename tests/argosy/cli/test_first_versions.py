"""A session never sends an argument that an older host would ignore."""

from __future__ import annotations

from typing import Annotated

import pytest
from msgspec import Struct

from actors.operator.command import Command
from argosy.cli.session import ClientSession
from argosy.control import first_versions
from argosy_core.rules import version
from argosy_core.rules.version import Feature, Scope, Since
from transport.errors import RemoteError

FOLDS = Feature(version.VERSION, Scope.ALL, "folding paper")
COUNTS = Feature(version.VERSION, Scope.VOTERS, "counting sheets")


class Paper(Struct):
    color: str = ""
    creases: Annotated[tuple[str, ...], Since(FOLDS)] = ()


class PrintArguments(Struct):
    paper: Paper | None = None
    folds: Annotated[bool, Since(FOLDS)] = False
    angle: Annotated[int | None, Since(FOLDS)] = None
    counts: Annotated[bool, Since(COUNTS)] = False


@pytest.fixture
def sent(monkeypatch):
    """Return the verbs that reach a cluster with an outdated agent."""
    verbs = []
    machines = [
        {"name": "m1", "role": "voter", "argosy": version.VERSION},
        {"name": "a1", "role": "agent", "argosy": "0.11.0"},
    ]
    monkeypatch.setattr(ClientSession, "try_ask", lambda _, verb, *__, **___: verbs.append(verb) or machines)
    monkeypatch.setattr(first_versions, "arguments_of", {"print": PrintArguments}.get)
    return verbs


@pytest.mark.parametrize("arguments", [{"folds": True}, {"angle": 0}, {"paper": {"creases": ["middle"]}}])
def test_a_newer_argument_is_refused_before_it_is_sent(sent, capsys, arguments):
    command = Command("print", arguments)
    with pytest.raises(SystemExit, match="1"):
        ClientSession().call(command)
    assert capsys.readouterr().err == f"argosy: {version.refusal(FOLDS, ['a1'])}\n"
    with pytest.raises(RemoteError, match="upgrade a1"):
        ClientSession().try_call(command)
    assert set(sent) == {"machine.list"}


def test_arguments_that_ask_for_nothing_cost_no_request(sent):
    ClientSession().call(Command("print", {"paper": {"color": "red", "creases": []}, "folds": False, "angle": None}))
    assert sent == ["print"]


def test_an_agent_does_not_hold_back_a_feature_of_the_voters(sent):
    command = Command("print", {"counts": True})
    assert first_versions.needs_of(command)[0] is COUNTS
    ClientSession().call(command)
    assert sent[-1] == "print"
