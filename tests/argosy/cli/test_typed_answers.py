"""The commands ``app``, ``volume``, ``machine`` and ``cluster`` read answers by their types, which are the handlers'.

A command that passes an answer on to ``--json`` prints it as it arrived. Encoding the typed value would drop the keys
of a newer host, and invent values for those that an older host lacks.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from importlib.util import resolve_name
from pathlib import Path
from pkgutil import walk_packages
from typing import get_type_hints

import msgspec
import pytest

from actors.operator import verbs
from actors.operator.verb import TypedVerb, Verb
from argosy.control.table import COMMANDS

from ...sim.shell import open_shell

ROOT = Path(__file__).parents[3]
GROUPS = ("apps.app", "volume", "clusters.machine", "clusters.cluster")
#: Modules that those commands import, and that the rules do not cover.
EXEMPT_MODULES = {
    # The connection and the table of units are shared with the other commands.
    "argosy.cli.session",
    "argosy.cli.output.show",
    # This belongs to `argosy up`.
    "argosy.cli.provision.local_cluster",
}
#: Functions and classes that may use plain data.
EXEMPT_NAMES = {
    # These were released with dictionaries as their arguments.
    "cluster:quorum",
    # Its verb is known only at run time.
    "applying:_take",
}
#: True mappings, such as options and variables, and the answer that is only passed on to be printed.
MAPPINGS = (".params", "given", ".environ", "page.counts", "reply.plain")
#: Verbs whose handlers return dictionaries, or pass on the answer of another actor.
PLAIN_HANDLERS = {
    "cluster.move-store",
    "cluster.snapshot",
    "cluster.token",
    "kv.ls",  # Its values are text or bytes, which msgspec cannot read as one type.
    "lock.acquire",
    "lock.release",
    "secret.list",
    "unit.enter",
    "unit.exchange",
    "volume.path",
}


def path_of(module: str) -> Path:
    return ROOT.joinpath(*module.split(".")).with_suffix(".py")


@cache
def modules() -> dict[str, ast.Module]:
    """Return the modules of the groups, and those of the command line that they import, however indirectly."""
    found: dict[str, ast.Module] = {}
    names = [f"argosy.cli.commands.{group}" for group in GROUPS]
    assert all(path_of(name).exists() for name in names)
    while names:
        name = names.pop()
        path = path_of(name)
        if name in found or name in EXEMPT_MODULES or not path.exists():
            continue
        found[name] = ast.parse(path.read_text())
        for node in ast.walk(found[name]):
            if isinstance(node, ast.ImportFrom) and node.level:
                source = resolve_name("." * node.level + (node.module or ""), name.rpartition(".")[0])
                names += [source, *(f"{source}.{alias.name}" for alias in node.names)]
    return found


def verbs_in(tree: ast.Module) -> Iterator[Verb]:
    """Yield the verbs that a module names."""
    imported = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(verbs.__name__):
            source = __import__(node.module, fromlist=[alias.name for alias in node.names])
            imported |= {alias.asname or alias.name: getattr(source, alias.name) for alias in node.names}
    values = list(imported.values())
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(value=ast.Name(id=name)) if name in imported:
                values.append(getattr(imported[name], node.attr, None))
    return (value for value in values if isinstance(value, Verb))


def untyped_reads(tree: ast.AST) -> Iterator[int]:
    """Yield the lines that use the plain result of a command, or look up a string in a row."""
    ignored = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Attribute(attr="call" | "try_call", value=owner)) if node not in ignored:
                if not ast.unparse(owner).endswith("remote"):  # That runs a program over ssh.
                    yield node.lineno
            case (
                ast.Subscript(value=owner, slice=ast.Constant(value=str(key)), ctx=ast.Load())
                | ast.Call(func=ast.Attribute(attr="get", value=owner), args=[ast.Constant(value=str(key)), *_])
            ):
                if key and not ast.unparse(owner).endswith(MAPPINGS):
                    yield node.lineno


@pytest.mark.parametrize(
    "source", ["rows = session.call(LIST())", "print(session.try_call(command))", 'row["name"]', 'row.get("name", "")']
)
def test_an_untyped_read_is_found(source: str) -> None:
    assert list(untyped_reads(ast.parse(source))) == [1]


def test_the_commands_use_only_verbs_with_a_declared_answer() -> None:
    used = {verb for tree in modules().values() for verb in verbs_in(tree)}
    assert {"app.exec", "volume.list", "machine.reboot", "cluster.snapshot"} <= {verb.name for verb in used}
    assert sorted(verb.name for verb in used if not isinstance(verb, TypedVerb)) == []


def test_the_commands_do_not_index_answers_by_string() -> None:
    found = []
    for module, tree in modules().items():
        if "ClientSession" not in path_of(module).read_text():  # It gets no answers.
            continue
        for node in tree.body:
            if f"{module.rpartition('.')[2]}:{getattr(node, 'name', '')}" not in EXEMPT_NAMES:
                found += [f"{module}:{line}" for line in untyped_reads(node)]
    assert found == [], "use session.fetch(VERB.query(...)) and Table.of"


def test_a_verb_declares_the_type_that_its_handler_returns() -> None:
    different = set()
    for module in walk_packages(verbs.__path__, f"{verbs.__name__}."):
        for verb in vars(import_module(module.name)).values():
            if isinstance(verb, TypedVerb):
                msgspec.msgpack.Decoder(verb.answer)  # It rejects a type that cannot be read.
                if verb.answer != get_type_hints(COMMANDS[verb.name].run)["return"]:
                    different.add(verb.name)
    assert different == PLAIN_HANDLERS


def test_json_has_exactly_the_keys_that_the_host_has_sent() -> None:
    row = {"id": "1", "name": "m1", "address": "m1:7001", "metadata": {}, "state": "ready", "of_a_newer_host": 1}
    with open_shell() as shell:
        shell.relay = lambda verb, args: [row] if verb == "machine.list" else shell.ask(verb, args)
        assert msgspec.json.decode(shell.ok("machine", "list", "--json")) == [row]
