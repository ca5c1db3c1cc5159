"""A cluster of one machine for each test."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kernel.sim import Faults, World

from .site import CloneSite


@pytest.fixture
def site() -> Iterator[CloneSite]:
    with World(1, Faults()) as world:
        yield CloneSite(world)
