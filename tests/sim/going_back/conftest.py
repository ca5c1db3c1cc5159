from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from .owner import Owner


@pytest.fixture
def owner(tmp_path: Path) -> Iterator[Owner]:
    with Owner(tmp_path) as owner:
        yield owner
