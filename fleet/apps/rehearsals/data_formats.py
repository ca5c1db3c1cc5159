"""Tells from the configuration of two images whether the new one can use the data of the old one.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from ...images import names
from ...volumes import databases, of_images

#: The variables in which images of databases state their version, and how many of its numbers name a major version.
_VERSIONS = {
    "PG_MAJOR": 2,
    "PG_VERSION": 1,
    "MYSQL_MAJOR": 2,
    "MYSQL_VERSION": 2,
    "MARIADB_VERSION": 2,
    "MONGO_MAJOR": 2,
    "MONGO_VERSION": 2,
    "REDIS_VERSION": 1,
    "VALKEY_VERSION": 1,
    "INFLUXDB_VERSION": 1,
    "CASSANDRA_VERSION": 1,
    "RABBITMQ_VERSION": 2,
}
_DATA_PATH = "PGDATA"


def data_format(environment: Iterable[str]) -> dict[str, str]:
    """Those variables of an image on which the format and the place of a database depend."""
    found = {}
    for name, _, value in (variable.partition("=") for variable in environment):
        if name in _VERSIONS and (version := re.match(r"(?:\d+:)?(\d[\d.]{0,20})", value)):
            found[name] = ".".join(version[1].split(".")[: _VERSIONS[name]])
        elif name == _DATA_PATH:
            found[name] = value[:200]
    return found


def data_change(
    tag: str, old_paths: Sequence[str], new_paths: Sequence[str], old: Mapping[str, str], new: Mapping[str, str]
) -> str:
    """Why a new image may not fit the data, from the volumes and the :func:`data_format` of both; empty if it does."""
    for name in sorted(old, key=lambda name: name == _DATA_PATH):
        if old[name] != new.get(name):
            what = "data path" if name == _DATA_PATH else "major version"
            return f"{tag} changes its {what} from {old[name]} to {new.get(name, 'an unknown one')}"
    before, after = (
        sorted({path.rstrip("/") for path in paths if not of_images.is_scratch(path)})
        for paths in (old_paths, new_paths)
    )
    if before != after:
        return f"{tag} changes its data paths from {', '.join(before) or 'none'} to {', '.join(after) or 'none'}"
    is_stated = old.keys() & _VERSIONS.keys() or re.search(r"^v?\d|pg\d", names.split(tag)[1])
    if databases.is_known(tag, before or ["/"]) and not is_stated:
        return f"{tag} is a database whose major version may have changed: neither the image nor its tag states it"
    return ""
