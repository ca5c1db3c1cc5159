"""Decides which units ``unit apply --prune`` may destroy.  Pure.

A set is named after its folder unless ``--set`` names it, and many applications have a folder called ``deploy``.  So
each unit also records its :class:`~fleet.records.Origin`, and the files of an apply are recognized as an application's
when they come from

- the same folder of the same git repository, in any checkout;
- the same path on the same machine, and one of them is a unit of that application; or
- anywhere else, if all of them are units of that application and at least one is unchanged.

Units without an origin, as version 0.2.0 stores them, form one application if one transaction created them.
"""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from collections.abc import Mapping
from typing import NamedTuple

from . import names
from .records import Origin, UnitRecord

#: Kinds of origins: a repository with a URL, a repository without one, and a path that no repository tracks.
REMOTE, LOCAL, PATH = KINDS = ("remote", "local", "path")
#: Characters of an origin's place.
PLACE_CHARS_MAX = 300


class Stored(NamedTuple):
    """A unit's record, and the revision that created it."""

    record: UnitRecord
    created: int

    @property
    def application(self) -> str:
        """What the units of one application have in common."""
        origin = self.record.origin
        return origin.application if origin is not None else f"revision-{self.created}"


class Verdict(NamedTuple):
    """The application that the files belong to, and what becomes of the set's units that have no file among them."""

    application: str
    gone: list[str]  # certainly this application's
    kept: list[str]  # not known to be this application's
    is_certain: bool  # False: some of those kept may well be, and only the operator knows


def set_name(folder: str) -> str:
    """The name of the set that is named after a folder."""
    return re.sub(r"[^A-Za-z0-9._-]", "-", folder)[:64]


def judge(units: Mapping[str, Stored], hashes: Mapping[str, str], group: str, origin: Origin) -> Verdict:
    """Compare the files of an apply, given as hashes by unit, with the stored units of their set."""
    members = {unit: stored for unit, stored in units.items() if _is_member(stored.record, group, origin)}
    applications: dict[str, dict[str, UnitRecord]] = defaultdict(dict)
    for unit, stored in members.items():
        applications[stored.application][unit] = stored.record
    own = {name for name, records in applications.items() if _is_same(records, hashes, origin)}
    unrelated = {name for name, records in applications.items() if _is_unrelated(records, hashes, origin)}

    missing = {unit for unit in members if unit not in hashes and names.parse(unit).template not in hashes}
    followers = {unit for unit in units if unit not in hashes and _follows_template(unit, units, missing)}
    gone, kept = set(), []
    for unit in sorted(missing - followers):
        application = members[unit].application
        if application in own or (origin.named and application not in unrelated):
            gone.add(unit)
        elif application not in unrelated:
            kept.append(unit)
    gone |= {unit for unit in followers if names.parse(unit).template in gone}
    is_certain = not kept or (bool(own) and all(members[unit].record.origin is not None for unit in kept))
    return Verdict(min(own, default=_new_application(hashes, origin)), sorted(gone), kept, is_certain)


def _is_member(record: UnitRecord, group: str, origin: Origin) -> bool:
    """Whether a unit is in the set; a set that is named after a checkout's top folder changes its name with it."""
    if record.set == group:
        return True
    theirs = record.origin
    if theirs is None or theirs.named or origin.named:
        return False
    return origin.kind != PATH and theirs.place == origin.place


def _is_same(records: Mapping[str, UnitRecord], hashes: Mapping[str, str], origin: Origin) -> bool:
    """See the module docstring."""
    shared = records.keys() & hashes.keys()
    if any(record.origin is not None and record.origin.place == origin.place for record in records.values()):
        return origin.kind != PATH or bool(shared)
    if any(_is_other_repository(record, origin) for record in records.values()):
        return False
    return len(shared) == len(hashes) and any(records[unit].hash == hashes[unit] for unit in shared)


def _is_unrelated(records: Mapping[str, UnitRecord], hashes: Mapping[str, str], origin: Origin) -> bool:
    """Whether an application shares nothing with the files but the name of its folder."""
    return records.keys().isdisjoint(hashes) and all(
        _is_other_repository(record, origin) and not (origin.named and record.origin and record.origin.named)
        for record in records.values()
    )


def _is_other_repository(record: UnitRecord, origin: Origin) -> bool:
    theirs = record.origin
    return theirs is not None and theirs.kind == origin.kind == REMOTE and theirs.place != origin.place


def _follows_template(unit: str, units: Mapping[str, Stored], missing: set[str]) -> bool:
    """Whether a unit was made from one of the missing templates, and not applied with a file of its own."""
    template = names.parse(unit).template
    if template not in missing:
        return False
    record, source = units[unit].record, units[template].record
    return record.set is None or (record.set, record.hash) == (source.set, source.hash)


def _new_application(hashes: Mapping[str, str], origin: Origin) -> str:
    return hashlib.sha256(repr((origin.place, sorted(hashes.items()))).encode()).hexdigest()[:16]
