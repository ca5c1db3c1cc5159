"""Prepares a project for a plan or a deployment: reads it, and fixes in its unit files what a release depends on."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from actors.operator.arguments import UnitFile
from actors.operator.verbs import app as app_verbs
from actors.operator.verbs.app import DeployArguments
from fleet.apps.project import Project, ProjectError, check_name, scoped
from fleet.unitfile.syntax import UnitFileError

from ..files.imports import import_folders, imports_of
from ..files.secret_versions import pin_secrets
from ..files.shipping import ship_files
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
    """The files with the versions of their shipped files, images and secrets; a dry run uploads none of them."""
    files = ship_files(session, files, project.name, dry_run)
    files = fix_images(session, files, project.name, dry_run, refresh=pull)
    values = {scoped(project.name, name): value for name, value in project.secrets.items()}
    return pin_secrets(session, files, project.name, dry_run, values)


def import_data(session: ClientSession, project: Project, release: DeployArguments, dry_run: bool) -> list[str]:
    """Fill the project's new volumes, unless its release would be refused; returns lines of its plan."""
    folders, plan = imports_of(project, release.files), app_verbs.PLAN.of(release)
    found = import_folders(session, release.files, folders, dry_run, check=lambda: session.call(plan))
    return [f"note: {note}" for note in found]


def notes(project: Project) -> list[str]:
    """The explanations of a project, as lines of its plan."""
    return [
        ": ".join(filter(None, ("warning" if note.is_warning else "note", note.subject, note.text)))
        for note in project.notes
    ]
