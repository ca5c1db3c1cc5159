"""The real Docker Compose: the one that ``ARGOSY_COMPOSE`` names, or conda-forge's."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

_PREFIX = Path(__file__).parents[1] / ".cache/conda/compose"


def program() -> Path:
    found = Path(os.environ.get("ARGOSY_COMPOSE") or _PREFIX / "bin/docker-compose")
    if not found.exists():
        if shutil.which("micromamba") is None:
            pytest.skip("needs micromamba, which installs Docker Compose from conda-forge")
        command = ["micromamba", "create", "-qy", "-p", _PREFIX, "-c", "conda-forge", "docker-compose=5.5"]
        subprocess.run(command, check=True)
    return found
