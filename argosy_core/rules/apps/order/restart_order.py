"""A pure function that gives the restart of an application the order of a release.

A dependent waits until its dependency has stayed up briefly, and not for the whole ``monitor`` time, because the
version is not new and there is nothing to roll back.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from ...deploy.restart import Service
from ...graph import reachable
from ...unitfile.spec import UnitSpec
from ...volumes import databases, writes
from ..parts import Seen, order
from ..records import Change, Contents, Part


def services_of(
    parts: Mapping[str, Part],
    seen: Mapping[str, Seen],
    started: Mapping[str, Sequence[str]],
    specs: Mapping[str, UnitSpec],
) -> dict[str, Service]:
    """Return the services of a restart, each with those that come before it.

    ``started`` has the units of each part that is started, and ``specs`` the file of one of them.
    A known database that depends on nothing comes before all other services, because files often omit that dependency.
    """
    units: dict[str, list[str]] = {}
    for part, own in started.items():
        single = part.replace("@.", ".")  # The extra template of ``app scale`` belongs to this service.
        units.setdefault(single if single in parts else part, []).extend(own)
    waits = order(Contents(dict(parts)), dict.fromkeys(units, Change.UPDATE), seen, is_first=False)
    first = {name for name in waits if name in specs and databases.written(specs[name]) and not waits[name]}
    routed = {name for name in waits if name in specs and specs[name].routes}
    visited = routed.union(*(waits[name] for name in routed))
    if not first <= visited:  # The file omits what its routes need, so that may be any working service.
        visited |= first | {name for name in waits if any(map(seen[name].is_up, seen[name].runs))}
    waits |= {name: tuple(sorted(first.union(waits[name]))) for name in waits.keys() - first}
    for members in list(_possible_quorums(waits, specs)):
        waits |= {later: tuple(sorted({*waits[later], earlier})) for earlier, later in pairwise(members)}
    return {name: Service(tuple(sorted(own)), waits[name], name in visited) for name, own in units.items()}


def _possible_quorums(waits: Mapping[str, Sequence[str]], specs: Mapping[str, UnitSpec]) -> Iterator[list[str]]:
    """Yield the services that have one image and each their own data, such as the members of a Galera cluster.

    Such a cluster may not come back if all members stop at once. Dependencies come first in each list.
    """
    by_image: dict[str, dict[tuple[str, ...], str]] = {}
    for name in sorted(waits.keys() & specs.keys()):
        container = specs[name].container
        if container is not None and (data := writes.written(specs[name])):
            by_image.setdefault(container.image, {}).setdefault(data, name)
    for members in by_image.values():
        yield sorted(members.values(), key=lambda name: len(reachable(name, waits.__getitem__)))
