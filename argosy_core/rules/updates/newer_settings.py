"""Collects the settings of stored units that an earlier version cannot read.  Pure.

They follow from the declarations of ``argosy_core/rules/unitfile/since.py``, so a new key or option needs no entry
here.
"""

from __future__ import annotations

from collections.abc import Sequence

from ..unitfile import first_versions, names
from ..version import is_older

#: The most services or settings that one warning about a downgrade names. It is below the length at which hosts
#: cut off their lists, so that the warning can say that there are more.
LISTED_MAX = 400


def service_of(unit: str) -> str:
    """Return the name under which a unit is listed. The instances of a template share its name."""
    return names.parse(unit).template or unit


def newer_settings_of(unit: str, text: str, argosy: str) -> list[str]:
    """Return the settings of a unit's file that this version of Argosy cannot read, as ``SETTING in SERVICE``.

    A route's option is named instead of ``Route=``, because removing the whole route would take the site down.
    """
    found = set[str]()
    for version, setting in first_versions.needs_of_file(unit, text):
        if is_older(argosy, version):
            options = first_versions.newer_route_options(setting, argosy)
            found.update([f"the route option {option}" for option in options] or [f"{setting.key}="])
    return [f"{setting} in {service_of(unit)}" for setting in sorted(found)]


def service_in(setting: str) -> str:
    """Return the service that an item of :func:`newer_settings_of` names."""
    return setting.rpartition(" in ")[2]


def listed(items: Sequence[str], limit: int = LISTED_MAX) -> str:
    """Join the first items, and say so if there are more."""
    return ", ".join(items[:limit]) + (", and more" if len(items) > limit else "")
