"""What the units on one machine use together, kept up to date so that a rule need not visit each of them."""

from __future__ import annotations

from ..unitfile.spec import UnitSpec
from .members import Members, keep

#: Processors are summed as whole numbers of this fraction, so that the order of changes does not matter.
_PARTS_OF_CPU = 10**12
#: More processors than any machine has; a file may name more than a number can hold.
_CPUS_MAX = 1e9


class Load:
    """The reservations and the instances of templates on a machine."""

    def __init__(self) -> None:
        self._specs: dict[str, UnitSpec] = {}
        self._cpu_parts = 0
        self.memory = 0
        self.instances: Members = {}  # by template

    @property
    def cpus(self) -> float:
        """The reserved processors."""
        return self._cpu_parts / _PARTS_OF_CPU

    def set(self, unit: str, spec: UnitSpec | None) -> None:
        """Count a unit with this spec; None: not at all."""
        if (before := self._specs.pop(unit, None)) is not None:
            self._count(unit, before, -1)
        if spec is not None:
            self._specs[unit] = spec
            self._count(unit, spec, 1)

    def _count(self, unit: str, spec: UnitSpec, sign: int) -> None:
        self._cpu_parts += sign * round(min(spec.cpu, _CPUS_MAX) * _PARTS_OF_CPU)
        self.memory += sign * spec.memory
        if spec.name.template:
            keep(self.instances, spec.name.template, unit, sign > 0)
