"""The parsed files of many units.  A spec takes a kilobyte, so the instances of a template share one."""

from __future__ import annotations

from collections.abc import Iterator, MutableMapping

from ..unitfile import names
from ..unitfile.spec import UnitSpec

#: Instances whose own specs are kept: a pass of the scheduler asks for each of its units many times.
NAMED_MAX = 2_048


class Specs(MutableMapping[str, UnitSpec]):
    """A unit may be given the spec of another instance with the same file; it is read with the unit's own name."""

    def __init__(self) -> None:
        #: as they were given: the quickest way to everything but the names of instances
        self.shared: dict[str, UnitSpec] = {}
        self._named: dict[str, UnitSpec] = {}

    def get(self, unit: str) -> UnitSpec | None:  # type: ignore[override]  # nobody needs another default
        """The spec of a unit; None if it has none."""
        spec = self._named.get(unit)
        if spec is not None:
            return spec
        spec = self.shared.get(unit)
        if spec is None:
            return None
        if spec.name.full != unit:
            if len(self._named) >= NAMED_MAX:
                self._named.clear()
            spec = self._named[unit] = spec.renamed(names.sibling(spec.name, unit))
        return spec

    def __getitem__(self, unit: str) -> UnitSpec:
        spec = self.get(unit)
        if spec is None:
            raise KeyError(unit)
        return spec

    def __setitem__(self, unit: str, spec: UnitSpec) -> None:
        self.shared[unit] = spec
        self._named.pop(unit, None)

    def __delitem__(self, unit: str) -> None:
        del self.shared[unit]
        self._named.pop(unit, None)

    def __contains__(self, unit: object) -> bool:
        return unit in self.shared

    def __iter__(self) -> Iterator[str]:
        return iter(self.shared)

    def __len__(self) -> int:
        return len(self.shared)
