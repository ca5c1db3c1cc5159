"""Reads the services of a project, and their ``x-argosy.keys``, from its Compose files as they are written.

Compose cannot print them reliably with their variables in place: it fails on a variable in the path of an included
file, and older versions fill in some values, or fail on many other variables. A service that is not found here, as
in a remote file, counts as having nothing written.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path

import yaml

from argosy_core.rules.apps.project import ProjectError
from argosy_core.rules.compose.model import EXTENSION
from argosy_core.rules.compose.written import WrittenService
from kernel.util import presence

from .compose_includes import Interpolate, included_files

#: The most services that are followed through ``extends``, one after the other.
_EXTENDS_MAX = 50
_LINE_WITH_VARIABLE = re.compile(r"^[ \t]*(?:export[ \t]+)?([\w.-]+)[ \t]*[=:][ \t]*(?![ \t'])(.*\$.*)", re.MULTILINE)

#: One definition of a service, and the folder from which its paths start.
_Layer = tuple[dict[str, object], Path]


def written_services(files: Sequence[Path], interpolate: Interpolate) -> dict[str, WrittenService]:
    """Return the services in these files and in those that they include, by name."""
    documents_of = cache(_documents)

    @cache
    def resolved(text: str) -> str:
        with suppress(ProjectError):  # It may require a variable that only an included project has.
            return interpolate([], [text])[0]
        return text

    def path_of(folder: Path, text: object) -> Path:
        return folder / (resolved(str(text)) if "$" in str(text) else str(text))

    def layers_of(file: Path, folder: Path, name: str, depth: int = 0) -> Iterator[_Layer]:
        for document in documents_of(file) if depth < _EXTENDS_MAX else ():
            service = merged(merged(document.get("services")).get(name))
            extends = service.get("extends")
            base = {"service": extends} if isinstance(extends, str) else merged(extends)
            if base.get("file"):
                base_file = path_of(folder, base["file"])
                yield from layers_of(base_file, base_file.parent, str(base.get("service")), depth + 1)
            elif base:
                yield from layers_of(file, folder, str(base.get("service")), depth + 1)
            yield service, folder

    def env_files_of(layers: list[_Layer]) -> Iterator[Path]:
        for service, folder in layers:
            for entry in listed(service.get("env_file") or []):
                yield path_of(folder, merged(entry).get("path", entry))

    sources = [(file, file.parent) for file in included_files(files, interpolate)]
    sources += [(file, files[0].parent) for file in files]
    layers: dict[str, list[_Layer]] = {}
    for file, folder in sources:
        for name in {name for document in documents_of(file) for name in merged(document.get("services"))}:
            layers.setdefault(name, []).extend(layers_of(file, folder, name))
    return {name: _service(own, env_files_of(own), files[0].parent) for name, own in layers.items()}


def _service(layers: list[_Layer], env_files: Iterable[Path], project_folder: Path) -> WrittenService:
    found = WrittenService()
    for service, _ in layers:
        found.environment.update(_environment(service.get("environment")))
        for key, value in service.items():
            found.texts.setdefault(key, []).extend(_strings(value))
    for file in env_files:
        if not presence.exists(file):
            found.missing_env_files.append(os.path.relpath(file, project_folder))
        elif presence.is_file(file):
            with suppress(OSError):
                found.from_env_files.update(_LINE_WITH_VARIABLE.findall(file.read_text("utf-8", errors="replace")))
    return found


def _environment(section: object) -> dict[str, str | None]:
    """Return the variables of a list or a mapping.  In a mapping, an empty value cannot be told from none."""
    if isinstance(section, list):
        parts = (str(entry).partition("=") for entry in section)
        return {name: value if equals else None for name, equals, value in parts}
    return {name: str(value) or None for name, value in merged(section).items()}


def _strings(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _strings(inner)


def _documents(file: Path) -> list[dict[str, object]]:
    """Return the documents of a file.  All their values are text, whatever their tags."""
    with suppress(OSError, yaml.YAMLError, RecursionError):
        if presence.is_file(file):
            return [merged(document) for document in yaml.load_all(file.read_bytes(), yaml.BaseLoader)]
    return []


def merged(value: object) -> dict[str, object]:
    """Return a mapping with what its merge key ``<<`` adds. Any other value counts as an empty mapping."""
    if not isinstance(value, dict):
        return {}
    found = dict(value)
    for base in listed(found.pop("<<", None)):
        found = merged(base) | found
    return found


def listed(value: object) -> list[object]:
    """Return a list as it is, and any other value as the only entry of one."""
    return value if isinstance(value, list) else [value]


def written_keys(files: Iterable[Path]) -> dict[str, list[str]]:
    """Return each service's entries in the order of the files. This follows neither ``include`` nor ``extends``."""
    found: dict[str, list[str]] = {}
    for file in files:
        with suppress(OSError, yaml.YAMLError, RecursionError):
            document = yaml.load(file.read_bytes(), yaml.BaseLoader)  # noqa: S506 - it builds no objects
            for name, service in merged(merged(document).get("services")).items():
                keys = merged(merged(service).get(EXTENSION)).get("keys")
                found.setdefault(name, []).extend(key for key in listed(keys) if isinstance(key, str))
    return found
