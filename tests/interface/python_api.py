"""The public Python names, with their members and signatures: the package ``argosy``, and what the manual shows.

Signatures come from the sources, because functions that mypyc has compiled cannot be inspected.
"""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator
from functools import cache
from inspect import Parameter
from pathlib import Path
from pkgutil import resolve_name

import argosy

from ..test_tidy import PACKAGES
from .examples import EXAMPLES, PAGE
from .signatures import default_of, parameters_of, render

#: What the manual names in its text, and no example imports.
NAMES = (
    "argosy.cli.etcd:main",
    "argosy.cli.main:main",
    "kernel.supervision:RestartLimit",
    "argosy.drivers.boot:main",
    "transport.client:Client",
    "transport.client:ClientTimeout",
    "transport.client:UnreachableError",
    "transport.errors:RemoteError",
)
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_CODE = " ".join([*(example.source for example in EXAMPLES), *re.findall(r"`([^`\n]+)`", PAGE)])
#: The words that the manual writes as code.
_SHOWN = frozenset(re.findall(r"\w+", _CODE))


def collect() -> Iterator[str]:
    for path in (*NAMES, *imported_by_examples(), *(f"argosy:{name}" for name in argosy.__all__)):
        value = resolve_name(path)
        node = _definition(value)
        if isinstance(node, _FUNCTIONS):
            yield f"python {path} {_function(node, is_member=False)}"
        elif isinstance(node, ast.ClassDef):
            yield from _class(path, value)
        else:
            yield f"python {path} value"


def imported_by_examples() -> set[str]:
    return {
        f"{node.module}:{alias.name}"
        for example in EXAMPLES
        for node in ast.walk(ast.parse(example.source))
        if isinstance(node, ast.ImportFrom) and str(node.module).partition(".")[0] in PACKAGES
        for alias in node.names
    }


def _is_public(path: str, member: str) -> bool:
    if member.startswith("_"):
        return path.startswith("argosy:") and member.endswith("__") and member not in ("__init__", "__slots__")
    return path.startswith("argosy:") or member in _SHOWN


def _class(path: str, cls: type) -> Iterator[str]:
    nodes = [node for base in reversed(cls.__mro__) if isinstance(node := _definition(base), ast.ClassDef)]
    members: dict[str, ast.AST] = {}
    for node in nodes:
        members = _assigned_attributes(node) | members | _definitions(node.body)
    yield f"python {path} class {_constructor(members, nodes)}".rstrip()
    if issubclass(cls, Exception):
        yield from (f"python {path} extends {base.__name__}" for base in cls.__bases__ if base.__name__ in _SHOWN)
    for name, member in members.items():
        if _is_public(path, name):
            is_method = isinstance(member, _FUNCTIONS) and not any("property" in one for one in _decorators(member))
            yield f"python {path}.{name} {_function(member, is_member=True) if is_method else 'attribute'}"


def _function(node: ast.FunctionDef | ast.AsyncFunctionDef, is_member: bool) -> str:
    decorators = _decorators(node)
    words = ["async"] if isinstance(node, ast.AsyncFunctionDef) else []
    words.append(
        next((one for one in decorators if one in ("classmethod", "staticmethod")), "method")
        if is_member
        else "function"
    )
    is_bound = is_member and "staticmethod" not in decorators
    return " ".join([*words, render(parameters_of(node.args)[is_bound:])])


def _constructor(members: dict[str, ast.AST], classes: list[ast.ClassDef]) -> str:
    """The signature of ``__init__``, or of the fields of a dataclass, struct or named tuple; empty without either."""
    if isinstance(init := members.get("__init__"), ast.FunctionDef):
        return render(parameters_of(init.args)[1:])
    heads = [" ".join(map(ast.unparse, (*node.bases, *node.keywords, *node.decorator_list))) for node in classes]
    if not any(word in head for head in heads for word in ("dataclass", "Struct", "NamedTuple")):
        return ""
    fields = {}
    for node, head in zip(classes, heads, strict=True):
        kind = Parameter.KEYWORD_ONLY if "kw_only=True" in head else Parameter.POSITIONAL_OR_KEYWORD
        for name, field in _definitions(node.body).items():
            if isinstance(field, ast.AnnAssign) and "ClassVar" not in ast.unparse(field.annotation):
                fields[name] = Parameter(name, kind, default=default_of(field.value))
    return render(sorted(fields.values(), key=lambda parameter: parameter.kind))


def _decorators(node: ast.FunctionDef | ast.AsyncFunctionDef) -> list[str]:
    return [ast.unparse(decorator) for decorator in node.decorator_list]


def _definition(value: object) -> ast.AST | None:
    """Where one of Argosy's classes or functions is defined."""
    module, name = getattr(value, "__module__", None), getattr(value, "__name__", None)
    if not isinstance(module, str) or module.partition(".")[0] not in PACKAGES:
        return None
    return _definitions_of(module).get(name)


@cache
def _definitions_of(module: str) -> dict[str, ast.AST]:
    """What the source of an imported module defines; a compiled module has its source beside it."""
    file = getattr(sys.modules[module], "__file__", None)
    if file is None:
        return {}
    source = Path(file).with_name(Path(file).name.partition(".")[0] + ".py")
    return _definitions(ast.parse(source.read_text()).body)


def _definitions(body: list[ast.stmt]) -> dict[str, ast.AST]:
    found: dict[str, ast.AST] = {}
    for node in body:
        if isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
            if not any(ast.unparse(one).endswith(".setter") for one in node.decorator_list):
                found[node.name] = node
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                found.update({name.id: node for name in ast.walk(target) if _is_stored(name, ast.Name)})
    return found


@cache
def _assigned_attributes(node: ast.ClassDef) -> dict[str, ast.AST]:
    """What the methods of a class assign to ``self``."""
    stored = (one for one in ast.walk(node) if _is_stored(one, ast.Attribute))
    return {one.attr: one for one in stored if isinstance(one.value, ast.Name) and one.value.id == "self"}


def _is_stored(node: ast.AST, kind: type[ast.Name | ast.Attribute]) -> bool:
    return isinstance(node, kind) and isinstance(node.ctx, ast.Store)
