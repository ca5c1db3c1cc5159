"""The input of the check: a new release beside the live one, and the containers that a service has in each."""

from __future__ import annotations

from msgspec import Struct

from ...unitfile.spec import UnitSpec
from ..differences import service_of
from ..records import AppRecord, Checkout, Contents, Reading
from ..replicas import instance_spec
from ..service_names import ServiceNames, recorded_in
from .evidence import Evidence


class Comparison(Struct, frozen=True):
    """A new release beside the live one."""

    name: str
    new: Contents
    #: It has no parts before the first release.
    live: Contents = Contents()
    record: AppRecord | None = None
    #: Where the new release was read.
    checkout: Checkout | None = None
    #: How its Compose file was translated, if it has one.
    reading: Reading | None = None
    evidence: Evidence = Evidence()
    is_clone: bool = False
    is_administrator: bool = True

    def names(self) -> ServiceNames:
        """Return the names of the services of both releases."""
        return ServiceNames(self.name, self.live.by_name() | self.new.by_name(), recorded_in(self.record))


def before_and_after(compared: Comparison, service: str) -> list[tuple[UnitSpec, UnitSpec]]:
    """Return pairs of a service's live and new container.

    A service that is not live may have been renamed, so it is paired with each one that the release removes.
    """
    new = _units(compared.name, compared.new)
    live = _units(compared.name, compared.live)
    if service not in new:
        return []
    after = instance_spec(new[service], compared.new.parts[new[service]].content)
    earlier = [live[service]] if service in live else [unit for name, unit in live.items() if name not in new]
    specs = (instance_spec(unit, compared.live.parts[unit].content) for unit in earlier)
    return [(before, after) for before in specs if before.container is not None and after.container is not None]


def _units(application: str, release: Contents) -> dict[str, str]:
    return {service_of(application, unit): unit for unit in release.parts if unit.endswith(".service")}
