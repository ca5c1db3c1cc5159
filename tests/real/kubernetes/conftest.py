"""The programs that these tests run."""

from __future__ import annotations

import pytest

from . import apiserver


@pytest.fixture(scope="session", autouse=True)
def _programs() -> None:
    apiserver.install()
