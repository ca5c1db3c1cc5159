"""The real Docker Compose: the one that ``ARGOSY_COMPOSE`` names, or conda-forge's."""

from __future__ import annotations

import os
from pathlib import Path

from argosy.cli.apps.projects.compose import VERSION_MIN

from . import conda


def program() -> Path:
    return Path(os.environ.get("ARGOSY_COMPOSE") or conda.program("compose", "docker-compose=5.5", "docker-compose"))


def oldest_program() -> Path:
    """The oldest version that Argosy accepts."""
    version = ".".join(map(str, VERSION_MIN))
    return conda.program(f"compose-{version}", f"docker-compose={version}", "docker-compose")
