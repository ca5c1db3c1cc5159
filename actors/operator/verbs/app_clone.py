"""Verbs about clones of applications.  A clone is an application, so the verbs of ``app.py`` work on it too."""

from __future__ import annotations

from msgspec import Struct

from fleet.apps.clones.records import TTL_S, CloneRecord

from ..verb import Verb
from .app import AppArguments, DeployArguments


class CloneArguments(AppArguments, frozen=True):
    """``name``: the source.  ``ttl``: seconds.  ``backup``: an id or ``latest``; empty for the present data."""

    clone: str
    ttl: float = TTL_S
    backup: str = ""
    repository: str = ""  # by default that of the source's backups


class ShowArguments(AppArguments, frozen=True):
    """``within``: seconds for which the answer waits while the clone is being copied."""

    within: float = 0.0


class Clone(Struct, frozen=True):
    """A clone and its name."""

    name: str
    record: CloneRecord


#: Checks everything and records the clone, which the cluster then creates.  Both answer with a :class:`Clone`.
CREATE = Verb("app.clone", CloneArguments)
SHOW = Verb("app.clone-status", ShowArguments)
#: As ``app.deploy`` onto the clone ``name``, but the files are those that were prepared for its source.
DEPLOY = Verb("app.clone-deploy", DeployArguments)
