"""Verbs about clones of applications.  A clone is an application, so the verbs of ``app.py`` work on it too."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.apps.clones.records import TTL_S, CloneRecord
from argosy_core.rules.backups.manifest import Inventory

from ...verb import Verb
from .app import AppArguments, DeployArguments


class CloneArguments(AppArguments, frozen=True):
    """``name``: the source.  ``ttl``: seconds.  ``backup``: an id or ``latest``; empty for the present data."""

    clone: str
    ttl: float = TTL_S
    backup: str = ""
    repository: str = ""  # by default that of the source's backups
    next_release: DeployArguments | None = None  # of a rehearsal: the existing volumes that it adds are copied too


class ShowArguments(AppArguments, frozen=True):
    """``within``: seconds for which the answer waits while the clone is being copied."""

    within: float = 0.0


class JobArguments(AppArguments, frozen=True):
    """``id``: that of the clone's record."""

    id: str


class SecretArguments(JobArguments, frozen=True):
    """A secret of a backup, by the name under which the source had stored it."""

    secret: str
    value: bytes


class FillArguments(JobArguments, frozen=True):
    """What a backup holds.  ``backups``: the id of each volume's part of it."""

    inventory: Inventory
    repository: str
    backups: dict[str, str]


class FailArguments(JobArguments, frozen=True):
    """Why a backup cannot be used.  ``is_unreadable``: the fault is the backup's, not the cluster's."""

    reason: str
    is_unreadable: bool = False


class Clone(Struct, frozen=True):
    """A clone and its name."""

    name: str
    record: CloneRecord
    about_added: tuple[str, ...] = ()  # what has become of the volumes that ``next_release`` adds


#: Checks everything and records the clone, which the cluster then creates.  Both answer with a :class:`Clone`.
CREATE = Verb("app.clone", CloneArguments).answering(Clone)
SHOW = Verb("app.clone-status", ShowArguments).answering(Clone)
#: Answers a name for a temporary clone of the application, which nothing else uses or reserves.
FREE_NAME = Verb("app.clone-name", AppArguments)
#: As ``app.deploy`` onto the clone ``name``, but the files are those that were prepared for its source.
DEPLOY = Verb("app.clone-deploy", DeployArguments)

#: Sent by the leader, and by the job that reads a backup.
TEND = Verb("app.clone-tend", AppArguments)
COPYING_HERE = Verb("host.clone-copying", JobArguments)
PUT_SECRET = Verb("app.clone-secret", SecretArguments)
FILL = Verb("app.clone-fill", FillArguments)
FAIL = Verb("app.clone-fail", FailArguments)
