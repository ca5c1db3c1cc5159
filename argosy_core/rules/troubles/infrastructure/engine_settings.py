"""Names the settings of the machines' engines that Argosy does not honour, for a plan and for ``doctor``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ...container.arguments import takes_engines_log_driver
from ...container.engine_settings import NAMED, Named
from ...records import MachineRecord
from ...unitfile.spec import UnitSpec
from ..report import Check, Problem, some


def problems(machines: Iterable[MachineRecord]) -> Iterator[Problem]:
    """Yield the advice of ``doctor``."""
    for setting, row, names in _found(machines):
        yield Problem(
            check=Check.MACHINES,
            id=f"engine-setting/{setting}",
            summary=f"Docker's setting {setting} does not work as under Compose",
            reason=f"on {names}, {row.effect}",
            remedy=f"{row.remedy}. To see the settings",
            fix="cat /etc/docker/daemon.json",
            fix_on=names,
        )


def for_plan(machines: Iterable[MachineRecord], specs: Iterable[UnitSpec]) -> tuple[list[str], list[str]]:
    """Return the warnings and the notes of a plan for these units."""
    containers = [spec.container for spec in specs if spec.container is not None]
    warnings: list[str] = []
    notes: list[str] = []
    for setting, row, names in _found(machines) if containers else ():
        if row is not NAMED["log-driver"] or any(map(takes_engines_log_driver, containers)):
            lines = warnings if row.is_serious else notes
            lines.append(f"Docker on {names} has {setting}: {row.effect}. {row.remedy}")
    return warnings, notes


def _found(machines: Iterable[MachineRecord]) -> Iterator[tuple[str, Named, str]]:
    """Yield each setting with its row and the names of its machines.  One that only a newer host knows is left out."""
    names: dict[str, list[str]] = {}
    for machine in machines:
        for setting in machine.engine_settings:
            names.setdefault(setting, []).append(machine.name)
    for setting in sorted(names):
        if (row := NAMED.get(setting.partition("=")[0])) is not None:
            yield setting, row, some(names[setting])
