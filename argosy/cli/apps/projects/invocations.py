"""Records the options with which a Compose project is read."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path

import msgspec

from argosy_core.rules.apps.invocation import Invocation
from kernel.util import presence

#: The override files that Compose looks for, in its order of preference.
OVERRIDES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
#: The override file of a project whose files are named.  Compose's own may hold settings for development there.
_NAMED_OVERRIDE = "compose.argosy.yaml"
#: Variables that act like options. The shell in which the advice is followed may lack them.
_OPTION_VARIABLES = ("COMPOSE_PROFILES", "COMPOSE_ENV_FILES", "COMPOSE_PROJECT_NAME")
_CHOOSES_FILES = re.compile(rb"^\s*(export\s+)?COMPOSE_FILE\s*[=:]", re.MULTILINE)


def invocation_of(
    main: Path,
    files: Sequence[Path],
    env_files: Sequence[Path],
    config: bytes,
    *,
    profiles: Sequence[str],
    adopts_routes: bool,
    is_named: bool,
) -> Invocation | None:
    """Return how to read a project again, or None if that cannot be recorded.  ``config`` is Compose's JSON output."""
    folder = main.parent.resolve()
    if any(map(os.environ.get, _OPTION_VARIABLES)):
        return None
    if not files and has_files_in_variable(env_files or [folder / ".env"]):
        return None

    def relative(paths: Sequence[Path]) -> tuple[str, ...]:
        return tuple(os.path.relpath(path.parent.resolve() / path.name, folder) for path in paths)

    present = (name for name in OVERRIDES if presence.exists(folder / name))
    services = msgspec.json.decode(config).get("services") or {}
    limited = (name for name, keys in services.items() if "limits" in keys.get("deploy", {}).get("resources", {}))
    try:
        invocation = Invocation(
            override=_NAMED_OVERRIDE if files else next(present, f"{main.stem}.override{main.suffix}"),
            files=relative(files),
            env_files=relative(env_files),
            profiles=tuple(profiles),
            adopts_routes=adopts_routes,
            is_named=is_named,
            with_deploy_limits=tuple(limited),
        )
        return msgspec.json.decode(msgspec.json.encode(invocation), type=Invocation)
    except msgspec.ValidationError, ValueError:  # It exceeds the record's limits, or a path is not UTF-8.
        return None


def has_files_in_variable(env_files: Sequence[Path]) -> bool:
    """Return whether ``COMPOSE_FILE`` may choose the files of a project with these environment files."""
    texts = (path.read_bytes() for path in env_files if presence.is_file(path))
    return bool(os.environ.get("COMPOSE_FILE")) or any(map(_CHOOSES_FILES.search, texts))
