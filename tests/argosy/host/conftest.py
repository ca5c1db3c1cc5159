"""Fixtures of the host's tests: no test sees the developer's own environment."""

from __future__ import annotations

import os

import pytest


@pytest.fixture(autouse=True)
def _clean_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    """No ``ARGOSY_*`` variable is set."""
    for name in list(os.environ):
        if name.startswith("ARGOSY_"):
            monkeypatch.delenv(name)
