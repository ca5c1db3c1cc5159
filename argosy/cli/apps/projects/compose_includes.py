"""Finds the secrets and configs of included Compose projects, each of which has variables of its own.

Compose prints neither their values nor the file that declares them, so the ``include`` sections are followed here.
Compose still reads every ``.env`` file and replaces every variable.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
import yaml

from kernel.util import presence

#: The most included projects that are searched.
_INCLUDES_MAX = 200

#: A section of a project, and a key in it.
Key = tuple[str, str]
#: Replaces the variables in texts.  It gets the environment files of included projects, the innermost first.
Interpolate = Callable[[Sequence[Path], Sequence[str]], list[str]]


class _Include(msgspec.Struct):
    path: str | list[str]
    project_directory: str = ""
    env_file: str | list[str] = []


class _File(msgspec.Struct):
    include: list[str | _Include] = []
    secrets: dict[str, object] | str = ""  # an empty section is read as text
    configs: dict[str, object] | str = ""


def included_values(files: Sequence[Path], wanted: Mapping[Key, str], interpolate: Interpolate) -> dict[Key, str]:
    """The values of those ``wanted`` variables that the project which declares the secret or config sets."""
    found: dict[Key, str] = {}
    for _, file, env_files in _included(files, interpolate) if wanted else ():
        declared = {("secrets", key) for key in file.secrets} | {("configs", key) for key in file.configs}
        keys = sorted(declared.intersection(wanted).difference(found))
        # The first character tells an empty variable from one that is not set.
        texts = [f"${{{wanted[key]}+=}}${{{wanted[key]}-}}" for key in keys]
        values = interpolate(env_files, texts) if keys else []
        found |= {key: value[1:] for key, value in zip(keys, values, strict=True) if value}
    return found


def included_files(files: Sequence[Path], interpolate: Interpolate) -> list[Path]:
    """The paths of the files of all included projects."""
    return [path for path, _, _ in _included(files, interpolate)]


def _included(files: Sequence[Path], interpolate: Interpolate) -> Iterator[tuple[Path, _File, list[Path]]]:
    """The files of all included projects, each with its path and the environment files that apply to it."""
    projects = [([_read(file) for file in files], files[0].parent, list[Path]())]
    for project, directory, outer_env_files in projects:  # it grows
        for entry in (entry for file in project for entry in file.include):
            include = _Include(entry) if isinstance(entry, str) else entry
            groups = (_listed(include.path), _listed(include.project_directory), _listed(include.env_file))
            paths, chosen_directory, env_files = (
                [directory / text for text in (interpolate(outer_env_files, texts) if "$" in "".join(texts) else texts)]
                for texts in groups
            )
            if not paths or len(projects) > _INCLUDES_MAX:
                continue
            own_directory = chosen_directory[0] if chosen_directory else paths[0].parent
            env_files = [
                file for file in env_files or [own_directory / ".env"] if presence.is_file(file)
            ] + outer_env_files
            projects.append(([_read(path) for path in paths], own_directory, env_files))
            yield from ((path, file, env_files) for path, file in zip(paths, projects[-1][0], strict=True))


def _listed(value: str | list[str]) -> list[str]:
    return list(filter(None, [value] if isinstance(value, str) else value))


def _read(path: Path) -> _File:
    """A file as it is written; empty for a remote one.  All its values are text, whatever their tags."""
    with suppress(OSError, yaml.YAMLError, msgspec.ValidationError, RecursionError):
        return msgspec.convert(yaml.load(path.read_bytes(), yaml.BaseLoader), _File)  # noqa: S506 - it builds no objects
    return _File()
