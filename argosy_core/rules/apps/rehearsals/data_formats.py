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
#: The version of PostgreSQL's own packages ends with that of Debian, as in pgdg120+1 or pgdg13+1, or of Ubuntu.
_PACKAGE = re.compile(r"PG_VERSION=.*pgdg(?:(\d\d\.\d\d)|(9|\d\d)0?)\b")
REINDEX = "then run REINDEX DATABASE and ALTER DATABASE ... REFRESH COLLATION VERSION in each database"


def data_format(environment: Iterable[str]) -> dict[str, str]:
    """Those variables of an image on which the format and the place of a database depend."""
    found = {}
    for name, _, value in (variable.partition("=") for variable in environment):
        if name in _VERSIONS and (version := re.match(r"(?:\d+:)?(\d[\d.]{0,20})", value)):
            found[name] = ".".join(version[1].split(".")[: _VERSIONS[name]])
        elif name == _DATA_PATH:
            found[name] = value[:200]
    return found


def c_library(environment: Iterable[str]) -> str:
    """The distribution whose C library sorts text for a PostgreSQL image; empty for any other image."""
    variables = list(environment)
    for variable in variables:
        if package := _PACKAGE.match(variable):
            return f"Ubuntu {package[1]}" if package[1] else f"Debian {package[2]}"
    return "Alpine" if any(variable.startswith("DOCKER_PG_LLVM_DEPS=") for variable in variables) else ""


def library_change(tag: str, old: str, new: str) -> str:
    """Why text indexes must be rebuilt, from the :func:`c_library` of both images; empty if nothing shows that."""
    if old and new and old != new:
        return f"{tag} moves from the C library of {old} to that of {new}, so its text indexes must be rebuilt"
    return ""


def data_change(
    tag: str, old_paths: Sequence[str], new_paths: Sequence[str], old: Mapping[str, str], new: Mapping[str, str]
) -> str:
    """Why a new image may not fit the data, from the volumes and the :func:`data_format` of both; empty if it does."""
    for name in sorted(old, key=lambda name: name == _DATA_PATH):
        stated = new.get(name) or new.get(name.replace("_MAJOR", "_VERSION"))  # MYSQL_MAJOR may be "innovation".
        if old[name] != stated:
            what = "data path" if name == _DATA_PATH else "major version"
            return f"{tag} changes its {what} from {old[name]} to {stated or 'an unknown one'}"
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
