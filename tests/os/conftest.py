"""The image that all tests boot."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from . import systems


@pytest.fixture(scope="session")
def image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Built once, unless ARGOSY_IMAGE names that of an earlier run."""
    known = os.environ.get("ARGOSY_IMAGE")
    return Path(known) if known else systems.build(tmp_path_factory.mktemp("image"))


@pytest.fixture(scope="session")
def system(image: Path) -> Path:
    return image.with_suffix(".squashfs")
