"""What the units on one machine use together, kept up to date so that a rule need not visit each of them."""

from __future__ import annotations

from ..network.attachments import reserves_address
from ..unitfile.host_ports import fixed_ports
from ..unitfile.spec import UnitSpec

#: Processors are summed as whole numbers of this fraction, so that the order of changes does not matter.
_PARTS_OF_CPU = 10**12
#: More processors than any machine has; a file may name more than a number can hold.
_CPUS_MAX = 1e9


def holds_room(spec: UnitSpec) -> bool:
    """Return whether a service reserves something for which it could evict others, or be evicted."""
    return bool(spec.cpu or spec.memory or fixed_ports(spec)) and not spec.is_global and not spec.is_job


class Load:
    """The reservations and the instances of templates on a machine."""

    def __init__(self) -> None:
        self._cpu_parts = 0
        self.memory = 0
        self.addresses = 0
        self.instances: dict[str, int] = {}  # their number, by template
        self.priorities: dict[int, int] = {}  # the number of units that hold room, by priority

    @property
    def cpus(self) -> float:
        """The reserved processors."""
        return self._cpu_parts / _PARTS_OF_CPU

    def count(self, spec: UnitSpec | None, sign: int) -> None:
        """Add (1) or subtract (-1) a unit with this spec; one without a spec uses nothing."""
        if spec is None:
            return
        if spec.cpu:
            self._cpu_parts += sign * round(min(spec.cpu, _CPUS_MAX) * _PARTS_OF_CPU)
        self.memory += sign * spec.memory
        if reserves_address(spec):
            self.addresses += sign
        if holds_room(spec):
            self.priorities[spec.priority] = self.priorities.get(spec.priority, 0) + sign
            if not self.priorities[spec.priority]:
                del self.priorities[spec.priority]
        if template := spec.name.template:
            self.instances[template] = self.instances.get(template, 0) + sign
            if not self.instances[template]:
                del self.instances[template]
