"""The indexes with which the ranking takes sites into account: the site of each machine, and who keeps data."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

from ..cluster.geography import SITES_MAX
from ..unitfile.spec import UnitSpec
from .footprints import service_of


class SiteIndex:
    """The sites of the live machines."""

    def __init__(self) -> None:
        self.by_machine: dict[str, str] = {}
        self.sizes = Counter[str]()
        #: The machines that are drained or are shutting down.
        self.emptying: set[str] = set()

    @property
    def are_too_many(self) -> bool:
        """Whether a look at each site would make every placement slow."""
        return len(self.sizes) > SITES_MAX

    @property
    def are_ranked(self) -> bool:
        """Whether sites make a difference to the ranking."""
        return len(self.sizes) > 1 and not self.are_too_many

    def class_of(self, machine: str) -> str:
        """Return the site by which the orders of machines are divided."""
        return "" if self.are_too_many else self.by_machine.get(machine, "")

    def update(self, machine: str, site: str | None, is_emptying: bool = False) -> None:
        """Note the site of a machine, or that the machine is gone (None)."""
        self.emptying.discard(machine)
        if is_emptying:
            self.emptying.add(machine)
        if machine in self.by_machine:
            former = self.by_machine.pop(machine)
            self.sizes[former] -= 1
            if not self.sizes[former]:
                del self.sizes[former]
        if site is not None:
            self.by_machine[machine] = site
            self.sizes[site] += 1


def keeps_data(spec: UnitSpec) -> bool:
    """Return whether a unit has volumes that are those of its whole service."""
    if spec.name.template:
        return bool(spec.with_volumes or spec.volume_storage)
    return bool(spec.volumes or spec.volume_storage)


class ServiceIndex:
    """The services of each application, by the name of their template or only unit. Jobs and global units are none."""

    def __init__(self) -> None:
        self._units: dict[str, Counter[str]] = {}
        self._keepers: dict[str, dict[str, UnitSpec]] = {}

    def count(self, spec: UnitSpec, sign: int) -> None:
        """Note a unit (1), or forget it (-1)."""
        application = spec.application
        if not application or not spec.is_service:
            return
        if application not in self._units:
            self._units[application] = Counter()
            self._keepers[application] = {}
        service = service_of(spec)
        units = self._units[application]
        keepers = self._keepers[application]
        units[service] += sign
        if sign > 0 and keeps_data(spec):
            keepers[service] = spec
        elif sign > 0 or not units[service]:
            keepers.pop(service, None)
        if not units[service]:
            del units[service]
        if not units:
            del self._units[application]
            del self._keepers[application]

    def applications(self) -> list[str]:
        """Return the names of the applications, in order."""
        return sorted(self._units)

    def of(self, application: str) -> Collection[str]:
        """Return the services of an application."""
        return self._units.get(application, ())

    def keepers(self, application: str) -> Mapping[str, UnitSpec]:
        """Return those of them that keep data, each with the spec of one of its units."""
        return self._keepers.get(application, {})
