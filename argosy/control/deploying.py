"""The applications that are being changed, so that nobody has to search the records of all the others."""

from __future__ import annotations

from argosy_core.rules.apps.records import APPS

from .fleet_mirror import FleetMirror

#: What the record of every such application contains.
DEPLOYMENT_MARK = b'"deployment"'


class Deploying:
    """An index for :meth:`FleetMirror.index`."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self.reset()

    def reset(self) -> None:
        """Search all records."""
        #: The keys of the records that may have a deployment.
        self.keys = {key for key, item in self._fleet.items(APPS).items() if DEPLOYMENT_MARK in item.value}

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Search a record that has changed."""
        if prefix != APPS:
            return
        item = self._fleet.items(APPS).get(key)
        if item is not None and DEPLOYMENT_MARK in item.value:
            self.keys.add(key)
        else:
            self.keys.discard(key)
