"""What a project is deployed to: an application, or a clone that must exist."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypedDict, Unpack

from actors.operator.verb import Query
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.project import FIND, FindArguments
from argosy_core.rules.apps.choices import Changes
from argosy_core.rules.apps.project import Project

from ...session import USAGE, ClientSession, die
from ..projects.folder import Units
from . import loading


class _Selection(TypedDict, total=False):
    """The parameters of :func:`loading.load` that select and adjust a project."""

    profiles: Sequence[str]
    files: Sequence[Path]
    env_files: Sequence[Path]
    adopt_routes: bool | None
    changes: Changes


@dataclass(frozen=True, slots=True)
class Target:
    """The choice of ``--name`` or ``--clone``.  Without either, ``name`` is empty and the project's name is used."""

    name: str
    is_clone: bool

    @classmethod
    def of_options(cls, name: str, clone: str | None) -> Target:
        """Exit if the options contradict each other, or if ``--clone`` is empty, as when a variable is not set."""
        if clone is None:
            return cls(name, is_clone=False)
        if name:
            die("--name and --clone exclude each other", USAGE)
        if not clone:
            die("--clone needs the name of a clone, but it is empty", USAGE)
        return cls(clone, is_clone=True)

    def load(self, session: ClientSession, path: Path, **choices: Unpack[_Selection]) -> tuple[Project, Units]:
        """Read a project, and exit if the cluster refuses the target.  No image, file or secret is sent before that."""
        project, units = loading.load(path, self.name, session=session, next_queries=self._next_queries, **choices)
        session.fetch(self._check(project.name))
        return project, units

    def _check(self, application: str) -> Query[None]:
        return app_verbs.CHECK_TARGET.query([], application, is_named=bool(self.name), is_clone=self.is_clone)

    def _next_queries(self, application: str) -> list[Query[Any]]:
        """Return what each plan and deployment asks when it has read its project."""
        return [self._check(application), cluster_verbs.NAME.query(), FIND.query_of(FindArguments(application))]
