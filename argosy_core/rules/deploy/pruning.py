"""Decides which units ``unit apply --prune`` may destroy.  Pure.

A set is named after its folder unless ``--set`` names it, and many applications have a folder called ``deploy``.  So
each unit also records its :class:`~argosy_core.rules.records.Origin`, and the files of an apply are recognized as an
application's when they come from

- the same folders of the same git repository, in any checkout, also with further folders;
- the same path on the same machine, if all of them are units of that application or one is an unchanged unit of it;
- a list of all files in the same tracked folders, if one of them is a unit of that application; or
- anywhere else but another repository, if all of them are units of that application and at least one is unchanged.

The last rule is a guess from content, so it never links a new location to units that the files leave out.

Units without an origin, as version 0.2.0 stores them, form one application if one transaction created them.
"""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from collections.abc import Mapping
from typing import NamedTuple

from ..records import Origin, UnitRecord
from ..unitfile import names

#: Kinds of origins: a repository with a URL, a repository without one, and a path that no repository tracks.
REMOTE, LOCAL, PATH = KINDS = ("remote", "local", "path")
#: The maximum length of an origin's location.
PLACE_CHARS_MAX = 300
#: Folders that an origin lists, and characters of each of its digests.
FOLDERS_MAX = 16
DIGEST_CHARS = 16


class Stored(NamedTuple):
    """A unit's record, and the revision that created it."""

    record: UnitRecord
    created: int

    @property
    def application(self) -> str:
        """The identifier that the units of one application share."""
        origin = self.record.origin
        return origin.application if origin is not None else f"revision-{self.created}"


class Verdict(NamedTuple):
    """The application that the files belong to, and what happens to the set's units that have no file among them."""

    application: str
    gone: list[str]  # certainly this application's
    kept: list[str]  # not known to be this application's
    is_certain: bool  # False: some of those kept may well be, and only the operator knows
    is_guess: bool  # only their content links the files to an application, and it has other units, too


def digest(value: object) -> str:
    """A short, stable name for strings, or for lists and tuples of them."""
    return hashlib.sha256(repr(value).encode()).hexdigest()[:DIGEST_CHARS]


def set_name(folder: str) -> str:
    """The name of the set that is named after a folder."""
    return re.sub(r"[^A-Za-z0-9._-]", "-", folder)[:64]


def judge(units: Mapping[str, Stored], hashes: Mapping[str, str], group: str, origin: Origin) -> Verdict:
    """Compare the files of an apply, given as hashes by unit, with the stored units of their set."""
    members = {unit: stored for unit, stored in units.items() if is_member(stored.record, group, origin)}
    applications: dict[str, dict[str, UnitRecord]] = defaultdict(dict)
    for unit, stored in members.items():
        applications[stored.application][unit] = stored.record
    known = {name for name, records in applications.items() if _is_same_source(records, hashes, origin)}
    own = known or {name for name, records in applications.items() if _is_same_content(records, hashes, origin)}
    unrelated = {name for name, records in applications.items() if _is_unrelated(records, hashes, origin)}

    missing = {unit for unit in members if unit not in hashes and names.parse(unit).template not in hashes}
    followers = {unit for unit in units if unit not in hashes and _follows_template(unit, units, missing)}
    gone = set()
    kept = []
    for unit in sorted(missing - followers):
        application = members[unit].application
        if application in own or (origin.named and application not in unrelated):
            gone.add(unit)
        elif application not in unrelated:
            kept.append(unit)
    gone |= {unit for unit in followers if names.parse(unit).template in gone}
    is_certain = not kept or (bool(own) and all(members[unit].record.origin is not None for unit in kept))
    is_guess = not known and any(members[unit].application in own for unit in missing)
    # other units stay linked to these files only if they come from exactly the same folders
    continued = [name for name in known if not origin.listed and _is_at(applications[name], origin)]
    new = digest((origin.place, sorted(hashes.items()), sorted(applications)))
    return Verdict(min(continued, default=new), sorted(gone), kept, is_certain, is_guess)


def is_member(record: UnitRecord, group: str, origin: Origin) -> bool:
    """Whether a unit is in the set; a set that is named after a checkout's top folder changes its name with it."""
    if record.set == group:
        return True
    theirs = record.origin
    if theirs is None or theirs.named or origin.named:
        return False
    return origin.kind != PATH and theirs.place == origin.place


def _is_at(records: Mapping[str, UnitRecord], origin: Origin) -> bool:
    return any(record.origin is not None and record.origin.place == origin.place for record in records.values())


def _is_same_source(records: Mapping[str, UnitRecord], hashes: Mapping[str, str], origin: Origin) -> bool:
    """Whether an application was applied from where the files are: the first three rules of the module docstring."""
    shared = records.keys() & hashes.keys()
    if origin.kind == PATH:
        return _is_at(records, origin) and (len(shared) == len(hashes) or _has_unchanged(records, hashes))
    if origin.listed:
        is_complete = bool(origin.folders) or len(shared) == len(records)
        return _is_at(records, origin) and bool(shared) and is_complete
    return _is_at(records, origin) or all(_is_within(record.origin, origin) for record in records.values())


def _is_within(theirs: Origin | None, origin: Origin) -> bool:
    """Whether a unit was applied from tracked folders that are all among the given ones."""
    if theirs is None or theirs.listed or not theirs.folders:
        return False
    return set(theirs.folders) <= set(origin.folders)


def _is_same_content(records: Mapping[str, UnitRecord], hashes: Mapping[str, str], origin: Origin) -> bool:
    """Whether the files look like a copy of an application's: the last rule of the module docstring."""
    if any(_is_other_repository(record, origin) or _is_other_lineage(record, origin) for record in records.values()):
        return False
    return hashes.keys() <= records.keys() and _has_unchanged(records, hashes)


def _has_unchanged(records: Mapping[str, UnitRecord], hashes: Mapping[str, str]) -> bool:
    return any(record.hash == hashes.get(unit) for unit, record in records.items())


def _is_unrelated(records: Mapping[str, UnitRecord], hashes: Mapping[str, str], origin: Origin) -> bool:
    """Whether an application shares nothing with the files but the name of its folder."""
    return records.keys().isdisjoint(hashes) and all(
        _is_other_repository(record, origin) and not (origin.named and record.origin and record.origin.named)
        for record in records.values()
    )


def _is_other_repository(record: UnitRecord, origin: Origin) -> bool:
    theirs = record.origin
    return theirs is not None and theirs.kind == origin.kind == REMOTE and theirs.place != origin.place


def _is_other_lineage(record: UnitRecord, origin: Origin) -> bool:
    """Whether both come from git, but not from the same folders of one history."""
    theirs = record.origin
    if theirs is None or PATH in (theirs.kind, origin.kind):
        return False
    return theirs.place != origin.place and theirs.lineage != origin.lineage


def _follows_template(unit: str, units: Mapping[str, Stored], missing: set[str]) -> bool:
    """Whether a unit was made from one of the missing templates, and not applied with a file of its own."""
    template = names.parse(unit).template
    if template not in missing:
        return False
    record = units[unit].record
    source = units[template].record
    return record.set is None or (record.set, record.hash) == (source.set, source.hash)
