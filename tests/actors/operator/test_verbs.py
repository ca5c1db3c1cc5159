"""Verbs make the commands that hosts of this version and of earlier ones accept."""

from __future__ import annotations

from importlib import import_module
from pkgutil import walk_packages

import pytest

from actors.operator import verbs
from actors.operator.arguments import DropIn, UnitFile
from actors.operator.command import Command
from actors.operator.verb import Verb
from actors.operator.verbs import access, kv, unit
from argosy.control.table import COMMANDS


def test_a_verb_sends_exactly_the_given_arguments() -> None:
    assert kv.GET(key="/a") == Command("kv.get", {"key": "/a"})
    assert kv.GET(key="/a", local=False) == Command("kv.get", {"key": "/a", "local": False})


def test_positional_arguments_are_sent_by_name() -> None:
    assert kv.PUT("/a", b"\xff").args == {"key": "/a", "value": b"\xff"}
    assert access.GRANT("ann", role="reader").args == {"name": "ann", "role": "reader"}


def test_surplus_positional_arguments_are_not_dropped() -> None:
    with pytest.raises(ValueError, match="longer"):
        unit.LIST("web")


def test_nested_arguments_are_sent_as_plain_data() -> None:
    files = [UnitFile("a.service", "x"), UnitFile("b.service", "y", "b.service", [DropIn("1.conf", "z")])]
    command = unit.SUBMIT(files)
    assert command.args["files"] == [
        {"name": "a.service", "content": "x"},
        {"name": "b.service", "content": "y", "path": "b.service", "dropins": [{"path": "1.conf", "content": "z"}]},
    ]
    assert COMMANDS[command.verb].read(command) == unit.SubmitArguments(files)


def test_forwarded_arguments_omit_their_defaults() -> None:
    assert kv.GET.of(kv.GetArguments("/a", local=False)) == Command("kv.get", {"key": "/a"})


def test_each_verb_is_declared_once_and_has_a_handler() -> None:
    modules = [import_module(module.name) for module in walk_packages(verbs.__path__, f"{verbs.__name__}.")]
    declared = [value.name for module in modules for value in vars(module).values() if isinstance(value, Verb)]
    assert sorted(declared) == sorted(COMMANDS)
