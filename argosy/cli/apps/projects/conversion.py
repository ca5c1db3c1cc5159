"""Writes a project as a folder of unit files, which ``app deploy`` reads as the same project."""

from __future__ import annotations

import os
import shlex
import shutil
import tempfile
from pathlib import Path

from argosy_core.rules.apps.project import Project, ProjectError

from .folder import SECRETS, VOLUMES


def check_target(folder: Path) -> None:
    """Raise :class:`ProjectError` unless a folder is missing or empty: old files in it would be deployed too."""
    try:
        if folder.exists() and any(folder.iterdir()):
            raise ProjectError(f"{folder} is not empty; remove it, or name another folder with --out")
    except OSError as error:
        raise ProjectError(f"{folder}: {error.strerror}") from None


def write_folder(project: Project, folder: Path) -> None:
    """Write all of a project's files, or none; raises :class:`ProjectError`."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        draft = Path(tempfile.mkdtemp(prefix=".", dir=folder))
        try:
            _write(project, draft)
            for entry in draft.iterdir():
                entry.rename(folder / entry.name)
        finally:
            shutil.rmtree(draft)
    except OSError as error:
        raise ProjectError(f"cannot write {folder}: {error.strerror}") from None


def summary(project: Project, folder: Path) -> list[str]:
    """What was written, and how to deploy it."""
    kept = [f"wrote the values of secrets to {folder / SECRETS}; keep them private"] if project.secrets else []
    command = shlex.join(("argosy", "app", "deploy", str(folder), "--name", project.name))
    written = [f"wrote {folder / name}" for name in sorted(project.files)]
    caches = [f"{name} exports its cache only when the Compose file is deployed" for name in project.build_caches]
    return [*written, *kept, *caches, f"deploy them with: {command}"]


def _write(project: Project, folder: Path) -> None:
    for name, text in project.files.items():
        (folder / name).write_text(text, encoding="utf-8")
    if project.secrets:
        (folder / SECRETS).mkdir(mode=0o700)
        (folder / SECRETS / ".gitignore").write_text("*\n")
    for name, value in project.secrets.items():
        (folder / SECRETS / name).touch(mode=0o600)
        (folder / SECRETS / name).write_bytes(value)
    for one in project.imports:
        (folder / VOLUMES).mkdir(exist_ok=True)
        target = os.path.relpath(one.folder, f"{project.directory}/{VOLUMES}")
        os.symlink(target.encode(), folder / VOLUMES / one.volume.removesuffix(".volume"))
