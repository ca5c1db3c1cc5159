"""Names for the volumes that have none: those that an image declares, and those of Compose.  Pure.

The engine deletes such a volume with its container, and a unit gets a new container at each update.  With a name it is
a volume like any other, and ``MovableVolumes=`` lets it follow its unit.  See
docs/decisions/volumes.md#the-volumes-of-images-get-names.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Sequence

from ..images import names

#: The most volumes of one image that get names.
PATHS_MAX = 16
_PATH_CHARS_MAX = 60
#: What ``Volume=`` takes literally.
_PATH = re.compile(r"(/[\w.+@=~-]+( [\w.+@=~-]+)*){1,32}")
#: Folders whose files a new container does not need.
_SCRATCH = re.compile(r"(/var)?/(tmp|run)(/.*)?|/var/cache(/.*)?|.*/node_modules")
#: Databases, by the names of their images, and by the folders of images derived from them.
_DATABASE = re.compile(
    r"(.*/)?(postgres(ql)?|postgis|pgvector|timescaledb(-ha)?|mysql(-server)?|mariadb|percona(-server)?|mongo(db)?"
    r"|couchdb|couchbase|influxdb|cassandra|scylla|neo4j|clickhouse(-server)?|arangodb|rethinkdb|minio)([:@].*)?"
)
#: Servers that write a file of their data unless they are told not to, but are often mere caches.
_KEY_VALUE_STORE = re.compile(r"(.*/)?(redis(-stack(-server)?)?|valkey|keydb|dragonfly)([:@].*)?")
#: What asks such a server to keep its data: an option, or a file of settings that may have one.
_PERSISTENCE = re.compile(r"""appendonly\W+yes|\bsave\W+[1-9]|snapshot_cron|\.conf\b|flagfile""", re.IGNORECASE)
_DATABASE_PATH = re.compile(
    r"(/var/lib/(postgresql|mysql|cassandra|clickhouse|influxdb2?)|/bitnami/(postgresql|mysql|mariadb|mongodb)"
    r"|/opt/couchdb/data|/var/opt/mssql|/data/db)(/.*)?"
)
#: Volumes of databases without their data; MongoDB uses the first only in the configuration servers of shards.
_INCIDENTAL = re.compile(r"/data/configdb|/logs|/var/log(/.*)?|/docker-entrypoint-\w+\.d")
#: Where a server's configuration is mounted, often without ``:ro``.
_CONFIGURATION = re.compile(r"(/usr/local)?/etc(/.*)?|.*\.(conf|cnf|acl)")


def may_hold_database(path: str) -> bool:
    """Return whether a writable mount at this path could be the data directory of a database."""
    return not any(pattern.fullmatch(path) for pattern in (_SCRATCH, _INCIDENTAL, _CONFIGURATION))


def is_scratch(path: str) -> bool:
    """Whether a volume at this path holds no data, so that each container gets a new one."""
    return _SCRATCH.fullmatch(path) is not None


def is_database(image: str, paths: Iterable[str]) -> bool:
    """Whether volumes at these paths are known to hold a database, for which an empty start is worse than none."""
    is_known = _DATABASE.fullmatch(image.rpartition("/")[0] if names.is_borrowed(image) else image) is not None
    return any(_DATABASE_PATH.fullmatch(path) or (is_known and not _INCIDENTAL.fullmatch(path)) for path in paths)


def needs_volume(image: str, command: Sequence[str]) -> bool:
    """Whether a container is known to be a server that keeps data in files."""
    name = image.rpartition("/")[0] if names.is_borrowed(image) else image
    if not _KEY_VALUE_STORE.fullmatch(name):
        return _DATABASE.fullmatch(name) is not None
    line = " ".join(word or '""' for word in command)
    return "--appendonly yes" in line or not re.search(r"""--save (""|'')|redis-cli|sentinel""", line)


def is_cache(image: str, settings: Iterable[str]) -> bool:
    """Whether a container is a known cache, and none of its arguments and variables asks it to keep its data."""
    name = image.rpartition("/")[0] if names.is_borrowed(image) else image
    return _KEY_VALUE_STORE.fullmatch(name) is not None and _PERSISTENCE.search(" ".join(settings)) is None


def is_lasting_store(image: str, settings: Iterable[str]) -> bool:
    """Whether a container would be a known cache, if these settings did not ask it to keep its data."""
    return is_cache(image, ()) and not is_cache(image, settings)


def fate(waits: bool, is_only_cache: bool = False) -> str:
    """Describe for a plan what becomes of a movable volume.  The cluster decides later whether to replicate it."""
    condition = "a drain moves it along; if it is not replicated and its machine is lost"
    if waits:
        return f"{condition}, the service waits for the machine, or for a restore"
    if is_only_cache:
        return f"{condition}, the service starts empty on another (a named volume would make it wait)"
    return f"{condition}, the service waits for the machine, unless nothing has been written to the volume"


def can_name(path: str) -> bool:
    """Whether a unit file can mount a volume at a normalized path."""
    return len(path) <= 1024 and _PATH.fullmatch(path) is not None


def name_of(service: str, replica: str, path: str) -> str:
    """The name within an application, like ``redis_1_data``; no volume of a Compose file has an underscore there."""
    plain = re.sub(r"[^a-z0-9]+", "-", path.lower())[-_PATH_CHARS_MAX:].strip("-")
    if path != "/" + plain.replace("-", "/"):  # another path may look the same
        plain += "-" + hashlib.sha256(path.encode()).hexdigest()[:6]
    return f"{service}_{replica}_{plain}"


def is_named(volume: str, path: str) -> bool:
    """Whether a volume that is mounted at this path has got its name from :func:`name_of`."""
    return volume.count("_") >= 2 and volume.endswith(name_of("", "", path).removeprefix("_"))
