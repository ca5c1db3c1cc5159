"""Peers for the tests of this package.  A test fails if a peer has logged a failure meanwhile."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ...peers import Peers, running, undisturbed


@pytest.fixture(scope="package")
def _three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peers]:
    with running(tmp_path_factory.mktemp("peers"), 3, more=1) as made:
        yield made


@pytest.fixture
def peers(_three: Peers) -> Iterator[Peers]:
    """Three peers that the tests share."""
    with undisturbed(_three) as whole:
        yield whole


@pytest.fixture
def lone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peers]:
    """A single peer for one test, which may break it."""
    with running(tmp_path_factory.mktemp("lone"), 1) as made, undisturbed(made) as whole:
        yield whole
