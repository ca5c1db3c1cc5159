"""The public names of every module, with their members and parameters.

As a program, it prints those of the source tree in its working directory, which may be that of an earlier release.
"""

import ast
import inspect
import json
import sys
from enum import Enum
from importlib import import_module
from pathlib import Path
from unittest.mock import MagicMock

#: Ceph's bindings, which only the system's Python has.
FOREIGN = ("cephfs", "rados", "rbd")


def assigned(body):
    """The public names that these statements define."""
    for node in body:
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            found = [node.name]
        else:
            targets = [node.target] if isinstance(node, ast.AnnAssign) else getattr(node, "targets", [])
            found = [one.id for target in targets for one in ast.walk(target) if isinstance(one, ast.Name)]
        yield from (name for name in found if not name.startswith("_"))


def signature(thing):
    """Without annotations, and with ``...`` for each default; empty for what is no function or class of Python."""
    if not (inspect.isroutine(thing) or inspect.isclass(thing)) or isinstance(thing, type(Enum)):
        return ""
    if inspect.isclass(thing) and getattr(thing.__init__, "__module__", "") == "typing":
        return "()"  # a protocol's placeholder, which the first instance replaces
    try:
        parameters = inspect.signature(thing).parameters.values()
    except TypeError, ValueError:
        return ""
    plain = [p.replace(annotation=p.empty, default=p.empty if p.default is p.empty else ...) for p in parameters]
    return "async " * inspect.iscoroutinefunction(
        thing.__wrapped__ if isinstance(getattr(thing, "renamed", None), tuple) else thing
    ) + str(inspect.Signature(plain)).replace("=Ellipsis", "=...")


def offered(packages):
    """Pairs of a name like ``module:Class.method`` and its signature."""
    for file in sorted(file for package in packages for file in Path(package).rglob("*.py")):
        parts = [part for part in file.with_suffix("").parts if part != "__init__"]
        if any(part.startswith("_") for part in parts):
            continue
        module = import_module(".".join(parts))
        for name in {*assigned(ast.parse(file.read_text()).body), *vars(module).get("__all__", ())}:
            if not hasattr(module, name):
                continue
            thing = getattr(module, name)
            yield f"{module.__name__}:{name}", signature(thing)
            bases = [base for base in getattr(thing, "__mro__", ()) if base.__module__.split(".")[0] in packages]
            for member in {member for base in bases for member in vars(base) if not member.startswith("_")}:
                if hasattr(thing, member):
                    yield f"{module.__name__}:{name}.{member}", signature(getattr(thing, member))


if __name__ == "__main__":
    sys.path[0] = str(Path.cwd())
    sys.modules.update(dict.fromkeys(FOREIGN, MagicMock()))
    json.dump(dict(offered(sys.argv[1:])), sys.stdout)
