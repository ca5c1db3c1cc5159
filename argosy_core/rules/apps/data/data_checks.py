"""Tells whether a database keeps its data when a person deploys another image.  Pure.

An update holds back at any doubt (``argosy_core/rules/apps/rehearsals/data_formats.py``).  A deployment stops only for
what is certain.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ...images import names
from ...unitfile.spec import UnitSpec
from ...unitfile.volumes import movable_mounts
from ...volumes import databases
from ..rehearsals.data_formats import REINDEX, data_change, library_change
from . import storage

#: The bugfix and LTS series of MySQL, none of which an upgrade may skip.
_MYSQL_SERIES = [(5, 7), (8, 0), (8, 4), (9, 7)]
#: Nor may one skip a major release of MongoDB.  Since 5.0, those are the versions that end in 0.
_MONGO_EARLY_SERIES = [(4, 2), (4, 4)]


class Database(NamedTuple):
    """A container's unit, with what its image declares; see ``LocalImage``."""

    spec: UnitSpec
    paths: Sequence[str] = ()
    data_format: Mapping[str, str] = {}
    c_library: str = ""

    @property
    def image(self) -> str:
        """The name of its image, without a digest."""
        return self.spec.container.image.partition("@")[0] if self.spec.container is not None else ""

    @property
    def is_recognized(self) -> bool:
        """Whether it is known to be a database."""
        targets = [use.target for use in storage.mounts(self.spec)]
        return bool(self.data_format) or databases.is_known(self.image, targets)

    @property
    def data_path(self) -> str:
        """PostgreSQL's data directory; empty for any other database."""
        own = self.spec.container.environment if self.spec.container is not None else {}
        return own.get("PGDATA") or self.data_format.get("PGDATA", "")

    def version(self, product: str) -> tuple[int, ...]:
        """Its major version if it is this product, such as ``PG``; otherwise nothing."""
        text = self.data_format.get(f"{product}_MAJOR") or self.data_format.get(f"{product}_VERSION", "")
        return tuple(int(number) for number in text.split(".") if number.isdecimal())


class DataFinding(NamedTuple):
    """Something that speaks against a new image.  Only a certain finding stops a deployment."""

    text: str
    is_certain: bool = False


class _Location(NamedTuple):
    source: str  # a volume, or a path of the machine
    inside: str


def compare(old: Database, new: Database, was_live: bool = False) -> DataFinding | None:
    """What may become of the data of ``old``.  ``was_live``: an earlier release had the new image."""
    if not old.is_recognized:
        return None
    if loss := _left_behind(old, new) or _unreadable(old, new):
        is_rollback = was_live and any(new.version(name) < old.version(name) for name in ("PG", "MYSQL", "MONGO"))
        return DataFinding(loss, not is_rollback and not _may_be_client(old))
    if why := library_change(new.image, old.c_library, new.c_library):
        return DataFinding(f"{why}; {REINDEX}")
    if why := data_change(new.image, old.paths, new.paths, old.data_format, new.data_format):
        return DataFinding(f"{why}; check that it can use the existing data")
    return None


def _location(database: Database) -> _Location | None:
    """Where the data directory is stored, if that is known and outlasts the container."""
    path = posixpath.normpath(database.data_path)
    around = [use for use in storage.mounts(database.spec) if f"{path}/".startswith(f"{use.target.rstrip('/')}/")]
    use = max(around, key=lambda use: len(use.target), default=None)
    if use is None or not use.writes:
        return None
    inside = posixpath.relpath(path, use.target)
    return (
        _Location(posixpath.normpath(f"{use.source}/{inside}"), ".") if use.is_path else _Location(use.source, inside)
    )


def _left_behind(old: Database, new: Database) -> str:
    before = _location(old)
    if before is None or not new.data_path or _location(new) == before:
        return ""
    versions = ""
    if old.version("PG") and new.version("PG") and old.version("PG") != new.version("PG"):
        versions = f" (version {_shown(new.version('PG'))}, after {_shown(old.version('PG'))})"
    return (
        f"{new.image}{versions} would keep its data in another place, at {new.data_path}, "
        f"and leave the existing data behind in {before.source}"
    )


def _unreadable(old: Database, new: Database) -> str:
    if "upgrade" in names.split(new.image)[0]:  # such as pgautoupgrade, which converts the files when it starts
        return ""
    kept = {use.source for use in storage.mounts(old.spec) if use.writes} & {
        use.source for use in storage.mounts(new.spec)
    }
    if not kept or (old.data_path and _location(old) is None):
        return ""
    for product in ("PG", "MYSQL", "MONGO"):
        before = old.version(product)
        after = new.version(product)
        if before and after and not _can_read(product, before, after):
            text = f"{new.image} has version {_shown(after)}, which cannot read the files of version {_shown(before)}"
            skipped = _skipped_version(product, before, after)
            return f"{text}; upgrade to version {_shown(skipped)} first" if skipped else text
    return ""


def _can_read(product: str, before: tuple[int, ...], after: tuple[int, ...]) -> bool:
    """False only where the product's manual rules it out."""
    if _skipped_version(product, before, after):
        return False
    if product == "MYSQL":  # there is no downgrade
        return before <= after
    if product == "MONGO":
        return before[0] - after[0] < 2
    return before == after


def _skipped_version(product: str, before: tuple[int, ...], after: tuple[int, ...]) -> tuple[int, ...]:
    """Return the first version that an upgrade must pass through, and leaves out; or nothing."""
    if product == "MONGO":
        required = [*_MONGO_EARLY_SERIES, (before[0] + 1, 0)]
    else:
        required = _MYSQL_SERIES if product == "MYSQL" else []
    # Without a minor version, an image may be of any series of its major version.
    return min((series for series in required if before < series[: len(before)] and series < after), default=())


def _may_be_client(database: Database) -> bool:
    """Whether it has a command of its own, and no other place for data than the volumes that its image declares."""
    container = database.spec.container
    if container is None or not (container.entrypoint or container.exec):
        return False
    if not container.entrypoint and databases.is_server(container.exec[0]):
        return False
    if location := _location(database):
        return location.source in movable_mounts(database.spec).values()
    declared = {path.rstrip("/") for path in database.paths} - movable_mounts(database.spec).keys()
    return not any(use.target.rstrip("/") in declared for use in storage.mounts(database.spec))


def _shown(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))
