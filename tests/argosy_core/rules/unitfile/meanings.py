"""A program that prints what unit files mean to the version of Argosy on its path: this one, or 0.2.0.

``meanings.py keys`` lists the keys.  Otherwise it reads a JSON list of (unit, text), and prints a result for each.
"""

from __future__ import annotations

import json
import sys
from dataclasses import fields, is_dataclass
from importlib import import_module
from importlib.util import find_spec
from typing import Any

_EARLIER = "fleet.unitfile", "fleet.syntax", "fleet.container_arguments"
_PRESENT = (
    "argosy_core.rules.unitfile.parser",
    "argosy_core.rules.unitfile.syntax",
    "argosy_core.rules.container.arguments",
)
unitfile, syntax, engine_arguments = map(import_module, _EARLIER if find_spec("fleet") else _PRESENT)


def plain(value: Any) -> Any:
    """A spec as JSON."""
    names = [field.name for field in fields(value)] if is_dataclass(value) else getattr(value, "__struct_fields__", ())
    if names:
        return {"fields": {name: plain(getattr(value, name)) for name in names}}
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    if isinstance(value, frozenset | set):
        return sorted(map(str, value))
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    return value if isinstance(value, str | int | float | None) else str(value)


def meaning(unit: str, text: str) -> Any:
    """The spec and the arguments of its commands; None if the file is refused."""
    try:
        if unit.endswith(".timer"):
            return [plain(unitfile.load_timer(unit, text))]
        spec = unitfile.load(unit, text)[0]
    except syntax.UnitFileError:
        return None
    arguments: list[Any] = []
    for command in (*spec.exec_start_pre, *spec.exec_start, *spec.exec_reload):
        try:
            arguments.append(command.expand(spec.environment))
        except ValueError as error:
            arguments.append(str(error))
    if spec.container is not None:
        create = engine_arguments.create_arguments
        arguments.append(plain(create(spec.container, unit, {"A": "1 2", "B": "x\\ty"}, {}, {})))
    return [plain(spec), arguments]


def keys() -> list[tuple[str, str, str]]:
    """(suffix, section, key) of the keys that have an effect in 0.2.0."""
    service = {**import_module("fleet.keys").KEYS, "Container": import_module("fleet.container_keys").KEYS}
    service["Service"] = [*service["Service"], "MemoryLow", "ReadWritePaths"]  # two of those that are passed to systemd
    tables = {".service": service, ".timer": import_module("fleet.timer").KEYS}
    return [(suffix, section, key) for suffix, table in tables.items() for section in table for key in table[section]]


if __name__ == "__main__":
    json.dump(keys() if sys.argv[1:] else [meaning(*file) for file in json.load(sys.stdin)], sys.stdout)
