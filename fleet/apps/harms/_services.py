"""Finds the containers of a release by their services."""

from __future__ import annotations

from ...unitfile.spec import UnitSpec
from ..differences import service_of
from ..records import Contents
from ..replicas import instance_spec
from .comparison import Comparison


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
