"""Tells a name that a Compose project states from one that it has only from its folder."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path

from argosy_core.rules.apps.project import name_from, slug

from .compose_yaml import has_key
from .invocations import OVERRIDES


def differs_from_folder(project: str, directory: Path) -> bool:
    """Return whether Compose's name for a project is another than its folder would give it."""
    return slug(project).replace("-", "") != slug(directory.name).replace("-", "")


def stated_name(project: str, main: Path, files: Sequence[Path] = (), env_files: Sequence[Path] = ()) -> str:
    """Return Compose's name for a project as that of an application, or nothing if it comes only from the folder.

    ``files`` and ``env_files`` are those of the command line. Compose does not tell where a name comes from, so the
    files are searched if it is also the folder's.
    """
    if not project:
        return ""
    directory = main.parent.resolve()
    if differs_from_folder(project, directory):
        return name_from(project)
    listed = [directory / path for path in os.environ.get("COMPOSE_ENV_FILES", "").split(",") if path]
    env_files = env_files or listed or [directory / ".env"]
    if not files:
        chosen = [path for path in _variable("COMPOSE_FILE", env_files).split(os.pathsep) if path]
        files = [directory / path for path in chosen or (main.name, *OVERRIDES)]
    is_stated = _variable("COMPOSE_PROJECT_NAME", env_files) or any(map(_has_name, files))
    return name_from(project) if is_stated else ""


def _variable(name: str, env_files: Sequence[Path]) -> str:
    """Return the first word of a variable's value, without interpolation."""
    assignment = re.compile(rf"""^\ufeff?[ \t]*(?:export[ \t]+)?{name}[ \t]*[=:][ \t]*["']?([^\s"'#]*)""", re.MULTILINE)
    texts = (path.read_text("utf-8", "replace") for path in env_files if path.is_file())
    values: list[str] = [value for text in texts for value in assignment.findall(text)]
    return os.environ.get(name, values[-1] if values else "")


def _has_name(file: Path) -> bool:
    """Return whether a Compose file has the top-level key ``name``."""
    if not file.is_file():
        return False
    text = file.read_bytes()
    try:
        return has_key(text, "name")
    except ValueError:  # Compose accepts more than this parser does.
        return re.search(rb"^name[ \t]*:", text, re.MULTILINE) is not None
