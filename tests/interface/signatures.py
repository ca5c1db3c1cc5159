"""Signatures in Python's syntax, and whether one accepts every call that another did.

The inventory uses them for functions, for the arguments of commands, and for the arguments of verbs.
"""

from __future__ import annotations

import ast
from inspect import Parameter

#: Stands for a default that is not a literal, and is therefore not compared.
COMPUTED = "..."
_POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_NAMED = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def default_of(node: ast.expr | None) -> object:
    """The source of a literal, :data:`COMPUTED` for any other expression, ``Parameter.empty`` for none."""
    if node is None:
        return Parameter.empty
    try:
        ast.literal_eval(node)
    except ValueError:
        return COMPUTED
    return ast.unparse(node)


def parameters_of(arguments: ast.arguments) -> list[Parameter]:
    """The parameters of a function in the source; their defaults are text."""
    positional = [(one, Parameter.POSITIONAL_ONLY) for one in arguments.posonlyargs]
    positional += [(one, Parameter.POSITIONAL_OR_KEYWORD) for one in arguments.args]
    defaults = [None] * (len(positional) - len(arguments.defaults)) + arguments.defaults
    found = [
        Parameter(one.arg, kind, default=default_of(default))
        for (one, kind), default in zip(positional, defaults, strict=True)
    ]
    if arguments.vararg:
        found.append(Parameter(arguments.vararg.arg, Parameter.VAR_POSITIONAL))
    for one, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True):
        found.append(Parameter(one.arg, Parameter.KEYWORD_ONLY, default=default_of(default)))
    if arguments.kwarg:
        found.append(Parameter(arguments.kwarg.arg, Parameter.VAR_KEYWORD))
    return found


def render(parameters: list[Parameter]) -> str:
    """For example ``(a, /, b=1, *, c)``."""
    words: list[str] = []
    kinds = [one.kind for one in parameters]
    for index, one in enumerate(parameters):
        if one.kind is Parameter.KEYWORD_ONLY and not {Parameter.VAR_POSITIONAL, one.kind} & {*kinds[:index]}:
            words.append("*")
        stars = {Parameter.VAR_POSITIONAL: "*", Parameter.VAR_KEYWORD: "**"}.get(one.kind, "")
        words.append(stars + one.name + ("" if one.default is Parameter.empty else f"={one.default}"))
        if one.kind is Parameter.POSITIONAL_ONLY and one.kind not in kinds[index + 1 :]:
            words.append("/")
    return f"({', '.join(words)})"


def parse(signature: str) -> list[Parameter]:
    """The inverse of :func:`render`."""
    [function] = ast.parse(f"def _{signature}: pass").body
    assert isinstance(function, ast.FunctionDef)
    return parameters_of(function.args)


def accepts(new: str, old: str) -> bool:
    """Whether every call that was valid for ``old`` is valid for ``new``, with the same defaults."""
    offered, promised = parse(new), parse(old)
    by_position = [one for one in offered if one.kind in _POSITIONAL]
    by_name = {one.name: one for one in offered if one.kind in _NAMED}
    unmatched = {one.name for one in offered if one.default is Parameter.empty and one.kind not in _VARIADIC}
    for index, before in enumerate(promised):
        if before.kind in _VARIADIC:
            after = next((one for one in offered if one.kind is before.kind), None)
        elif before.kind is Parameter.KEYWORD_ONLY:
            after = by_name.get(before.name)
        elif index < len(by_position):
            after = by_position[index]
        else:
            after = next((one for one in offered if one.kind is Parameter.VAR_POSITIONAL), None)
        if after is None or (before.kind in _NAMED and by_name.get(before.name) is not after):
            return False
        if before.default is not Parameter.empty and not _keeps_default(after.default, before.default):
            return False
        unmatched.discard(after.name)
    return not unmatched


def _keeps_default(new: object, old: object) -> bool:
    return new is not Parameter.empty and (new == old or COMPUTED in (new, old))
