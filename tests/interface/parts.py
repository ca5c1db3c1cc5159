"""The parts of the public interface: which kinds of lines each has, and what collects them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from typing import NamedTuple

from . import commands, inventory, json_output, python_api, routes, tables, verbs


class Part(NamedTuple):
    """``kinds``: the first words of its lines."""

    kinds: tuple[str, ...]
    collect: Callable[[], Iterable[str]]


PARTS = {
    "commands": Part(("command", "default", "flag"), commands.collect),
    "configuration": Part(("config", "context", "variable"), tables.configuration),
    "entry-points": Part(("program", "script"), tables.entry_points),
    "errors": Part(("error", "exit"), tables.errors),
    "json": Part(("actor", "json"), json_output.collect),
    "metrics": Part(("metric",), tables.metrics),
    "python": Part(("python",), python_api.collect),
    "routes": Part(("grpc", "route"), routes.collect),
    "unit-keys": Part(("unit-key",), tables.unit_keys),
    "unit-options": Part(("podman-option", "route-option"), tables.unit_options),
    "verbs": Part(("answer", "argument", "verb"), verbs.collect),
}


def recorded(part: str) -> list[str]:
    """The lines of a part in the inventory."""
    return [line for line in inventory.read() if line.partition(" ")[0] in PARTS[part].kinds]


@cache
def offered(part: str) -> frozenset[str]:
    """The lines of a part that the code offers."""
    return frozenset(PARTS[part].collect())
