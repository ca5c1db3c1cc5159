"""A cluster whose shop has previews."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from ..journeys.site import Setting, open_site
from .team import Team


@pytest.fixture
def team(tmp_path: Path) -> Iterator[Team]:
    with open_site(tmp_path, Setting(1)) as site:
        yield Team(site, tmp_path)
