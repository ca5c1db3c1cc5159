"""Whether a machine works as well after an upgrade or a reboot as before it.  Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from ..records import Fitness

#: The most units of a machine that are compared.
UNITS_MAX = 200


def fitness(problems: Iterable[str], has_engine: bool, units: Mapping[str, bool]) -> Fitness:
    """What works now; ``units``: whether each unit of the machine is healthy."""
    healthy = sorted(unit for unit, is_healthy in units.items() if is_healthy)
    return Fitness(tuple(map(_summary, problems)), has_engine, tuple(healthy[:UNITS_MAX]))


def regression(before: Fitness, problems: Iterable[str], has_engine: bool, units: Mapping[str, bool]) -> str:
    """The first thing that no longer works; empty if there is none.  Units that have left do not count."""
    if before.has_engine and not has_engine:
        return "the container engine does not answer"
    found = [text for text in problems if _summary(text) not in before.problems]
    found += [f"{unit} is not healthy" for unit in before.units if not units.get(unit, True)]
    return found[0] if found else ""


def _summary(problem: str) -> str:
    return problem.partition(":")[0]
