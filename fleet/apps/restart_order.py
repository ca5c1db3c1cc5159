"""A pure function that gives the restart of an application the order of a release.

See docs/decisions/releases.md#a-restart-has-the-order-of-a-release.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from ..deploy.restart import Service
from .parts import Seen, order
from .records import Change, Contents, Part


def services_of(
    parts: Mapping[str, Part],
    seen: Mapping[str, Seen],
    started: Mapping[str, Sequence[str]],
    databases: Collection[str],
) -> dict[str, Service]:
    """Return the services of a restart, each with those that come before it.

    ``started`` has the units of each part that is started, and ``databases`` names the parts with a known database.
    A database that depends on nothing comes before all other services, because files often omit that dependency.
    """
    units: dict[str, list[str]] = {}
    for part, own in started.items():
        single = part.replace("@.", ".")  # The extra template of ``app scale`` belongs to this service.
        units.setdefault(single if single in parts else part, []).extend(own)
    waits = order(Contents(dict(parts)), dict.fromkeys(units, Change.UPDATE), seen, is_first=False)
    first = {name for name in units if name in databases and not waits[name]}
    return {
        name: Service(tuple(sorted(own)), () if name in first else tuple(sorted(first.union(waits[name]))))
        for name, own in units.items()
    }
