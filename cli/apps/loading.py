"""Prepares a project for a plan or a deployment: reads it, and fixes in its unit files what a release depends on."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from actors.operator.arguments import UnitFile
from fleet.apps.project import Project, ProjectError, check_name
from fleet.unitfile.syntax import UnitFileError

from ..images.project import fix_images
from ..session import USAGE, ClientSession, die
from .compose import compose_file, read_compose
from .folder import Units, read_folder, units_of


def load(path: Path, name: str, profiles: Sequence[str] = ()) -> tuple[Project, Units]:
    """The project at a path, and its units; exits if it cannot be deployed."""
    try:
        project = _project(path, check_name(name) if name else "", profiles)
        return project, units_of(project)
    except (ProjectError, UnitFileError) as error:
        die(str(error), USAGE)


def _project(path: Path, name: str, profiles: Sequence[str]) -> Project:
    if compose_file(path) is not None:
        return read_compose(path, name, profiles)
    if profiles:
        raise ProjectError(f"{path}: --profile is for Compose files, and this folder has none")
    return read_folder(path, name)


def fixed(session: ClientSession, project: Project, files: list[UnitFile], dry_run: bool, pull: bool) -> list[UnitFile]:
    """The files with the digests of their images and shipped files, which are uploaded unless it is a dry run."""
    return fix_images(session, files, project.name, dry_run, refresh=pull)


def notes(project: Project) -> list[str]:
    """The explanations of a project, as lines of its plan."""
    return [
        ": ".join(filter(None, ("warning" if note.is_warning else "note", note.subject, note.text)))
        for note in project.notes
    ]
