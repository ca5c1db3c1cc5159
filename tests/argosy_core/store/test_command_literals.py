"""Only ``argosy_core/store/commands.py`` writes the store's commands as lists: a literal elsewhere escapes the type checker."""

from __future__ import annotations

import ast
from typing import get_args

import pytest

from argosy_core.store import auth, commands
from argosy_core.store.store import COMMANDS

from ...test_tidy import PACKAGES, ROOT, modules, nodes

#: With the other checks of the source, which share the parsed files.
pytestmark = pytest.mark.xdist_group("tidy")
NAMES = {*COMMANDS, commands.RANGE, *auth._VERBS}


def constant(node: ast.expr) -> object:
    """The value of a literal, or of a name in ``argosy_core.store.commands`` such as ``commands.PUT``."""
    if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "commands":
        return getattr(commands, node.attr, None) if node.attr.isupper() else None
    return node.value if isinstance(node, ast.Constant) else None


def is_literal(node: ast.AST) -> bool:
    """Whether a node is a list that has the form of a command, an operation, a change of users or a comparison."""
    if not isinstance(node, ast.List) or not node.elts:
        return False
    first, *rest = map(constant, node.elts)
    if not rest:
        return first == commands.EXPIRE
    is_words = all(isinstance(value, str) for value in rest)  # such as the arguments of a program
    is_compare = len(rest) in (3, 4) and rest[0] in get_args(commands.Target)
    return not is_words and (first in NAMES or is_compare)


@pytest.mark.parametrize("package", sorted(PACKAGES))
def test_commands_are_built_with_constructors(package: str) -> None:
    found = [
        f"{path.relative_to(ROOT)}:{node.lineno}: {ast.unparse(node)}"
        for path, tree in modules(package)
        if path != ROOT / "argosy_core/store/commands.py"
        for node in nodes(tree)
        if isinstance(node, ast.List) and is_literal(node)
    ]
    assert not found, "use the constructors in argosy_core/store/commands.py"


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ('["put", key, value]', True),
        ("[commands.PUT, key, value]", True),
        ('["txn", *branches]', True),
        ('["expire"]', True),
        ('["lock", group, "forget", {}]', True),
        ('["role_add", {"name": name}]', True),
        ('[key, "mod", operator, 0]', True),
        ("[commands.put(key, value)]", False),
        ('["lock", "status"]', False),
    ],
)
def test_the_check_recognises_literals(source: str, expected: bool) -> None:
    assert is_literal(ast.parse(source, mode="eval").body) is expected
