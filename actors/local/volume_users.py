"""Tells the mounter which units of this machine need which replicated volumes."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from argosy_core.rules.records.sides import unit_of

from ..storage.messages import VolumeUsers
from ..unit.messages import Placement


class UsedVolumes:
    """A unit needs the volumes of its placement, and those of its previous run until that has ended."""

    def __init__(self, publish: Callable[[VolumeUsers], None]) -> None:
        self._publish = publish
        self._volumes: dict[str, set[str]] = {}  # by local name
        self._unknown: set[str] | None = None  # units that were found without a placement

    def on_placed(self, placement: Placement) -> None:
        """A placement is new, or has changed."""
        name = placement.local_name
        self._set(name, {*self._volumes.get(name, ()), *dict(placement.mounts)})

    def on_current(self, placement: Placement) -> None:
        """No earlier run of the unit is left."""
        self._set(placement.local_name, set(dict(placement.mounts)))
        self._mark_known(placement.local_name)

    def on_found(self, unplaced: Iterable[str]) -> None:
        """All placements are known, and these other units are ending."""
        self._unknown = set(unplaced)
        self._announce()

    def on_gone(self, unit: str, placement: Placement | None) -> None:
        """Nothing of a unit runs; it may have been placed here again."""
        self._set(unit, set(dict(placement.mounts)) if placement is not None else set())
        self._mark_known(unit)

    def _mark_known(self, unit: str) -> None:
        if self._unknown and unit in self._unknown:
            self._unknown.remove(unit)
            self._announce()

    def _set(self, unit: str, volumes: set[str]) -> None:
        before = self._volumes.pop(unit, set())
        if volumes:
            self._volumes[unit] = volumes
        if volumes != before:
            self._announce()

    def _announce(self) -> None:
        if self._unknown is None:
            return
        users: dict[str, dict[str, None]] = {}
        for name, volumes in self._volumes.items():
            for volume in volumes:
                users.setdefault(volume, {})[unit_of(name)] = None
        self._publish(VolumeUsers({volume: tuple(units) for volume, units in users.items()}, not self._unknown))
