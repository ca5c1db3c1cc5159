"""A command that changes something refuses an argument that it does not have."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.operator.command import Command
from kernel.errors import BadRequest

from ..shell import SERVICE, Shell, open_shell

GRANT = {"name": "guest", "role": "reader"}


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_shell() as opened:
        yield opened


def test_a_misspelled_lifetime_grants_nothing(shell: Shell) -> None:
    with pytest.raises(BadRequest, match=r"access.grant has no argument 'ttl' \(did you mean ttl_s\?\).* role, "):
        shell.ask("access.grant", GRANT | {"ttl": 60})
    assert "guest" not in shell.ok("access", "list")
    shell.ask("access.grant", GRANT | {"ttl_s": 60})
    assert "guest" in shell.ok("access", "list")


@pytest.mark.parametrize(
    ("verb", "arguments", "named"),
    [
        ("image.prune", {"dryrun": True}, "'dryrun'"),
        ("unit.submit", {"files": [{"name": "a.service", "content": SERVICE, "drop_ins": []}]}, "'files.drop_ins'"),
        ("kv.put", {"key": "/a", "value": "b", "colour": "red", "ignorable": ["size"]}, "'colour'"),
        ("kv.put", {"key": "/a", "value": "b", "ignorable": "colour"}, "ignorable must be a list"),
    ],
)
def test_the_refusal_names_the_argument(shell: Shell, verb: str, arguments: dict[str, Any], named: str) -> None:
    with pytest.raises(BadRequest, match=named):
        shell.ask(verb, arguments)


def test_hints_queries_and_other_hosts_may_have_more_arguments(shell: Shell) -> None:
    file = {"name": "a.service", "content": SERVICE, "hint": 1}
    shell.ask("unit.submit", {"files": [file], "colour": "red", "ignorable": ["colour", "files.hint"]})
    assert shell.units() == {"a"}
    shell.send(Command("kv.put", {"key": "/a", "value": "b", "colour": "red"}))
    assert shell.ask("kv.get", {"key": "/a", "colour": "red"})["value"] == "b"
