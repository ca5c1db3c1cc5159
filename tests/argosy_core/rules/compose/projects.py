"""Translates projects that are given as Compose would print them, on a disk in memory."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest

from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.project import Project, ProjectError
from argosy_core.rules.compose.source import Access, Kind, Source
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.files.archive import ARCHIVE_BYTES_MAX
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.container import companions
from argosy_core.rules.unitfile.spec import UnitSpec

from ..container.requests import start

HOME = "/home/me/shop"
IMAGE = {"image": "app:1"}


class MemoryDisk:
    """Files by their path below the project; a path that ends with a slash is an empty folder."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self._files = {f"{HOME}/{path}": content for path, content in files.items()}

    def kind(self, path: str) -> Kind:
        if path in self._files:
            return Kind.FILE
        below = [other for other in self._files if other.startswith(f"{path}/")]
        return Kind.MISSING if not below else Kind.EMPTY_FOLDER if below == [f"{path}/"] else Kind.FOLDER

    def read(self, path: str, bytes_max: int) -> bytes:
        return self._files[path][:bytes_max]

    def access(self, path: str) -> Access:
        """What has ``private`` in its name belongs to another user, and ``own`` is only for the project's owner."""
        if "/own" in path:
            return Access(1000, 1000, 0o600)
        return Access(70, 71, 0o600) if "private" in path else Access(1000, 1000, 0o644)

    def below(self, path: str) -> list[str]:
        return sorted(other for other in self._files if other.startswith(f"{path}/") and not other.endswith("/"))

    def can_ship(self, path: str) -> bool:
        inside = (content for other, content in self._files.items() if f"{other}/".startswith(f"{path}/"))
        return sum(map(len, inside)) <= ARCHIVE_BYTES_MAX


def project(
    services: Mapping[str, Any],
    files: Mapping[str, bytes] | None = None,
    is_upgraded: bool = True,
    deployed: Deployed | None = None,
    **sections: Any,
) -> Project:
    whole = {"name": "shop", "services": {name: IMAGE | keys for name, keys in services.items()}, **sections}
    config = json.dumps(whole).replace("$", "$$").encode()
    return translate(
        Source(
            "compose.yaml",
            HOME,
            config,
            MemoryDisk(files or {}),
            variables={"TOKEN": "t0ken"},
            is_upgraded=is_upgraded,
            deployed=deployed,
            written=whole,
        )
    )


def refusal(services: Mapping[str, Any], files: Mapping[str, bytes] | None = None, **sections: Any) -> str:
    with pytest.raises(ProjectError) as caught:
        project(services, files, **sections)
    return str(caught.value)


def spec(found: Project, unit: str = "web") -> UnitSpec:
    """What the cluster makes of a unit, such as ``web`` or ``web@2``."""
    prefix, at, _ = unit.partition("@")
    text = found.files[f"{prefix}{at}.container"]
    text += "".join(companions.embedded(name, part) for name, part in found.files.items() if f"={name}" in text)
    return parser.load(f"{unit}.service", dialect.marked(text))[0]


def created(found: Project, unit: str = "web") -> dict[str, Any]:
    """The request with which a machine creates the container."""
    return start(spec(found, unit), **found.secrets).create


def lines(found: Project, file: str = "web.container") -> set[str]:
    return set(found.files[file].splitlines())


def notes(found: Project) -> str:
    return "\n".join(f"{'warning' if n.is_warning else 'note'}: {n.subject}: {n.text}" for n in found.notes)


def bind(source: str, target: str, **options: Any) -> dict[str, Any]:
    path = source if source.startswith("/") else f"{HOME}/{source}"
    return {"type": "bind", "source": path, "target": target, "bind": {}, **options}


def volume(source: str, target: str = "") -> dict[str, Any]:
    return {"type": "volume", "source": source, "target": target or f"/{source}"}
