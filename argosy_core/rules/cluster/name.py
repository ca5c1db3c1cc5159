"""The name that an administrator has given to the cluster."""

from __future__ import annotations

import re

from kernel.errors import BadRequest

from ..records import Record

CLUSTER_NAME = b"/_argosy/name"  # ClusterName
#: In place of a name, this lets a project be deployed to every cluster.
ANY_CLUSTER = "any"
_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")


class ClusterName(Record, frozen=True):
    """Unlike the cluster's id, it is a setting, so a recovered or rebuilt cluster keeps it."""

    name: str


def check_name(name: str) -> None:
    """Raise :class:`BadRequest` unless a cluster can have this name."""
    if name == ANY_CLUSTER:
        raise BadRequest(f"the name {name!r} is reserved, because '--cluster {name}' stands for every cluster")
    if not _NAME.fullmatch(name):
        raise BadRequest(f"cluster {name[:80]!r}: a name has up to 40 lower-case letters, digits and inner hyphens")
