"""The command line makes its commands with verbs, so that the type checker sees every argument."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy import cli

#: It implements the untyped calls, for scripts.
EXEMPT = "session.py"


def untyped_calls(source: str) -> Iterator[int]:
    """The lines that name a verb by a string, or hide its arguments in ``*`` or ``**``."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute(attr="try_ask"):
                yield node.lineno
            case ast.Attribute(attr="ask") if ast.unparse(node.value) != "client":  # a client takes a Command
                yield node.lineno
            case ast.Call(func=ast.Name(id="Command")):
                yield node.lineno
            case ast.Call(func=ast.Attribute(value=ast.Name(id=module))) if module.endswith("_verbs"):
                is_starred = any(isinstance(argument, ast.Starred) for argument in node.args)
                if is_starred or any(keyword.arg is None for keyword in node.keywords):
                    yield node.lineno


@pytest.mark.parametrize(
    "source",
    [
        'session.ask("unit.list")',
        "self._session.try_ask(verb, 3.0)",
        "map(session.ask, verbs)",
        'client.ask(Command("raft.status", {}))',
        "session.call(unit_verbs.START(**arguments))",
        "session.call(unit_verbs.START(*arguments))",
    ],
)
def test_an_untyped_call_is_found(source: str) -> None:
    assert list(untyped_calls(source)) == [1]


def test_no_call_of_the_command_line_is_untyped() -> None:
    files = [path for path in Path(cli.__file__).parent.rglob("*.py") if path.name != EXEMPT]
    assert files
    assert [f"{path}:{line}" for path in files for line in untyped_calls(path.read_text())] == []
