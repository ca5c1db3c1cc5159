"""The Docker engine that the tests of a module share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ..engine import EngineHere, running_engine


@pytest.fixture(scope="module")
def shared_engine() -> Iterator[EngineHere]:
    """A running engine with one image."""
    with running_engine() as made:
        yield made
