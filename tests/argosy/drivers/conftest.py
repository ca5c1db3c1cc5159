"""The fixtures of all tests of drivers."""

from __future__ import annotations

import os

import pytest

from ... import restic


@pytest.fixture(autouse=True)
def _cheap_restic(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(restic.wrapper_folder()), prepend=os.pathsep)
