"""Keeps an application's new volumes on one machine: each further machine is one more whose loss takes it down."""

from __future__ import annotations

from collections import Counter

from ..unitfile.spec import UnitSpec
from .usage import Volumes


class Neighbours:
    """The volumes of each application, and the machines that its units with volumes name in ``MachineID=``."""

    def __init__(self) -> None:
        self._volumes: dict[str, Counter[str]] = {}
        self._named: dict[str, Counter[str]] = {}

    def count(self, spec: UnitSpec, sign: int) -> None:
        """Note a unit (1), or forget it (-1)."""
        if _stays_together(spec):
            for volume in _fixed(spec):
                _count(self._volumes, spec.application, volume, sign)
            if spec.machine_id:
                _count(self._named, spec.application, spec.machine_id, sign)

    def machines(self, spec: UnitSpec, volumes: Volumes) -> list[str]:
        """Where a unit should create its volumes, the best first: ids of machines, then values of ``MachineID=``."""
        if not _stays_together(spec) or spec.affinity or any(map(volumes.copies, _fixed(spec))):
            return []
        held = Counter(machine for one in self._volumes.get(spec.application, ()) for machine in volumes.copies(one))
        return sorted(held, key=lambda machine: (-held[machine], machine)) + sorted(
            self._named.get(spec.application, ())
        )


def _stays_together(spec: UnitSpec) -> bool:
    """Instances that each have their own data are meant to be apart."""
    is_single = not spec.name.template or bool(spec.with_volumes) or (spec.name.instance == "1" and not spec.spread)
    return bool(spec.application and _fixed(spec)) and not spec.name.is_template and is_single


def _count(counters: dict[str, Counter[str]], application: str, name: str, sign: int) -> None:
    counter = counters.setdefault(application, Counter())
    counter[name] += sign
    if counter[name] <= 0:
        del counter[name]
    if not counter:
        del counters[application]


def _fixed(spec: UnitSpec) -> list[str]:
    """The volumes that a unit waits for when their machine is lost."""
    return [volume for volume in spec.volumes if volume not in spec.movable_volumes]
