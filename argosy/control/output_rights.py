"""Decides whose output a caller may read: that of the units whose logs it may read."""

from __future__ import annotations

from argosy_core.rules.records import Access, Role
from argosy_core.rules.unitfile import names

from .clone_guard import with_clones
from .fleet_mirror import FleetMirror
from .rights import is_own


def may_read_output(fleet: FleetMirror, access: Access, source: str, application: str) -> bool:
    """Return whether an access includes the output of a unit, or of a whole application.

    A unit that no longer exists, as after a failed release, counts as one of ``application``.
    """
    if access.role is not Role.OPERATOR:
        return True
    granted = with_clones(access, fleet)
    known = fleet.stored_units()
    try:
        if is_own(granted, source, known):
            return True
    except names.NameError_:  # The source is an application.
        pass
    return source not in known and application in granted.applications
