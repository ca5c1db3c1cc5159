"""What a project is deployed to: an application, or a clone that must exist."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from actors.operator.verbs import app as app_verbs
from fleet.apps.project import Project
from fleet.version import DEPLOYS_TO_CLONES, refusal

from ..machine_versions import machines_lacking
from ..session import FAILED, USAGE, ClientSession, die
from . import loading
from .folder import Units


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

    def load(self, session: ClientSession, path: Path, **choices: Any) -> tuple[Project, Units]:
        """Read a project, and exit if the cluster refuses the target.  No image, file or secret is sent before that."""
        project, units = loading.load(path, self.name, session=session, **choices)
        older = machines_lacking(session, DEPLOYS_TO_CLONES)
        if older and self.is_clone:  # an older host would ignore the option, and create an unsealed application
            die(refusal(DEPLOYS_TO_CLONES, older), FAILED)
        if not older:
            session.call(app_verbs.CHECK_TARGET([], project.name, is_named=bool(self.name), is_clone=self.is_clone))
        return project, units
