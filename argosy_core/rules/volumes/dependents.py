"""Which services must restart because a volume of others gets older data.  Pure.

A service that outlives its database's restore keeps caches and counters that no longer match the data.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from ..unitfile.spec import SERVICE_RELATIONS, UnitSpec

#: The most dependents that one restore restarts; they change in its last transaction.
DEPENDENTS_MAX = 60
_NEEDS = ("Requires", "Requisite", "BindsTo", "PartOf", *SERVICE_RELATIONS)


def of(users: Sequence[UnitSpec], others: Collection[UnitSpec]) -> list[UnitSpec]:
    """Those of ``others`` that depend on the users of a volume, also through a job or another service."""
    known = {spec.name.full for spec in users}
    queue = list(users)
    found = []
    needing: dict[str, list[UnitSpec]] = {}
    for spec in others:
        for key in (*_NEEDS, *(["After"] if spec.application else [])):
            for name in spec.related.get(key, ()):
                needing.setdefault(name, []).append(spec)
    for needed in queue:  # it grows
        for name in (needed.name.full, needed.name.template, *needed.aliases):
            for spec in needing.get(name, ()):
                if spec.name.full not in known:
                    known.add(spec.name.full)
                    queue.append(spec)
                    found.append(spec)
    return [spec for spec in found if spec.type != "oneshot"]
