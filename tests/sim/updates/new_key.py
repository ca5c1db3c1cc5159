"""A key of unit files that the previous version does not know."""

from __future__ import annotations

import pytest

from argosy_core.rules.unitfile import first_versions
from argosy_core.rules.unitfile.since import since
from argosy_core.rules.version import VERSION


@pytest.fixture
def new_key(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pretend that this version has added ``PreferSite=``."""
    monkeypatch.setattr(
        first_versions, "_declared", lambda: {("X-Argosy", "PreferSite"): [since(VERSION, "PreferSite")]}
    )
