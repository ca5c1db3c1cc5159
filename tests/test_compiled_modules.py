"""What mypyc would compile without a word, and make wrong."""

from __future__ import annotations

import ast
import re
import tomllib
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from .test_tidy import ROOT


def compiled() -> Iterator[str]:
    """The modules that pyproject.toml lists."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    hook = project["tool"]["hatch"]["build"]["targets"]["wheel"]["hooks"]["mypyc"]
    for pattern in hook["include"]:
        found = {f"/{path.relative_to(ROOT)}" for path in ROOT.glob(pattern.removeprefix("/"))}
        assert found, f"{pattern} names no module"
        yield from sorted(path for path in found - {*hook["exclude"]} if not path.endswith("/__init__.py"))


@pytest.mark.parametrize("name", list(compiled()))
def test_compiled_modules_have_no_structs_and_no_messages(name: str) -> None:
    """They would lose the types of their fields, by which msgspec and the codec check their input."""
    for node in ast.walk(ast.parse((ROOT / name[1:]).read_text())):
        if isinstance(node, ast.ClassDef):
            used = {ast.unparse(part) for part in (*node.bases, *node.decorator_list)}
            assert not any(part == "Struct" or part.startswith("wire(") for part in used), node.name


@pytest.mark.parametrize("name", list(compiled()))
def test_handlers_of_one_function_name_different_errors_differently(name: str) -> None:
    """A name has one type in a function: a second ``except ... as error`` would raise TypeError."""
    for function in ast.walk(ast.parse((ROOT / name[1:]).read_text())):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            caught: dict[str, str] = {}
            for node in ast.walk(function):
                if isinstance(node, ast.ExceptHandler) and node.name and node.type:
                    kind = ast.unparse(node.type)
                    assert caught.setdefault(node.name, kind) == kind, f"{function.name}: {node.name}"


@pytest.mark.parametrize("name", list(compiled()))
def test_compiled_errors_have_no_class_attributes(name: str) -> None:
    """They would be lost: an error with ``code = "not_allowed"`` would have the code of its base class."""
    for node in ast.walk(ast.parse((ROOT / name[1:]).read_text())):
        if isinstance(node, ast.ClassDef) and any(
            ast.unparse(base).endswith(("Error", "Exception")) for base in node.bases
        ):
            assert not any(isinstance(part, ast.Assign) for part in node.body), node.name


@pytest.mark.parametrize("name", list(compiled()))
def test_compiled_coroutines_do_not_wait_while_they_handle_an_error(name: str) -> None:
    """The error would stay the thread's current one, and become the context of every later error."""
    for node in ast.walk(ast.parse((ROOT / name[1:]).read_text())):
        if isinstance(node, ast.ExceptHandler):
            assert not any(isinstance(part, ast.Await | ast.Yield) for part in ast.walk(node)), node.lineno


@cache
def compiled_methods() -> set[str]:
    """Return the methods of compiled classes as a test would write them for an instance, such as ``world.carry``."""
    return {
        f"{re.sub('(?<=.)(?=[A-Z])', '_', node.name).lower()}.{member.name}"
        for name in compiled()
        for node in ast.parse((ROOT / name[1:]).read_text()).body
        if isinstance(node, ast.ClassDef) and "Protocol" not in map(ast.unparse, node.bases)
        for member in node.body
        if isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef) and not member.decorator_list
    }


#: The two ways to replace an attribute: an assignment, and a patch.
_REPLACEMENTS = (
    re.compile(r"\b_?(\w+)\.(\w+) = "),
    re.compile(r'(?:setattr|patch\.object)\([^,]*?\b_?(\w+),\s*"(\w+)"'),
)


def replaced_methods(source: str) -> set[str]:
    """Return the compiled methods that a test replaces on an instance which is named after its class."""
    return {".".join(match) for pattern in _REPLACEMENTS for match in pattern.findall(source)} & compiled_methods()


def test_no_test_replaces_a_method_on_an_instance_of_a_compiled_class():
    """It would pass before the merge, and raise AttributeError in `make test-compiled`. Use a subclass instead."""
    paths = {*ROOT.glob("tests/**/*.py"), *ROOT.glob("bench/**/*.py")} - {Path(__file__)}
    found = [f"{path}: {method}" for path in sorted(paths) for method in replaced_methods(path.read_text())]
    assert not found, "\n".join(found)


@pytest.mark.parametrize("source", ["self._world.carry = drop", 'monkeypatch.setattr(\n stage.world, "carry", drop)'])
def test_a_replaced_method_is_noticed(source):
    assert replaced_methods(source) == {"world.carry"}
