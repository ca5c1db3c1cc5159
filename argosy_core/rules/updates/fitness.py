"""Whether a machine works as well after an upgrade or a reboot as before it.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from ..ingress.records import UNIT as INGRESS_UNIT
from ..problem_codes import ProblemCode
from ..records import Fitness
from ..storage.daemons import STORAGE_UNITS
from .probes import MachineProbe

#: The most units of a machine that are compared.
UNITS_MAX = 200
#: The problems and the units in which the failure of a probe shows as well.
_PROBLEMS: dict[str, str] = {
    MachineProbe.CONTAINER: ProblemCode.ENGINE_DOWN,
    MachineProbe.NETWORK: "network broken",
    MachineProbe.INGRESS: ProblemCode.INGRESS_OUTDATED,
    MachineProbe.BLOCK_VOLUME: ProblemCode.STORAGE_UNREACHABLE,
}
_UNITS: dict[str, Collection[str]] = {MachineProbe.INGRESS: (INGRESS_UNIT,), MachineProbe.STORAGE: STORAGE_UNITS}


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


def excuse(before: Fitness, probes: Collection[str]) -> Fitness:
    """The baseline as if these probes had failed before the update."""
    units = {unit for probe in probes for unit in _UNITS.get(probe, ())}
    return Fitness(
        problems=(*before.problems, *(_PROBLEMS[probe] for probe in probes if probe in _PROBLEMS)),
        has_engine=before.has_engine and MachineProbe.CONTAINER not in probes,
        units=tuple(unit for unit in before.units if unit not in units),
        probes=tuple(probe for probe in before.probes if probe not in probes),
    )


def _summary(problem: str) -> str:
    return problem.partition(":")[0]
