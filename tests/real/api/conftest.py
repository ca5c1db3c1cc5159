"""The cluster that the tests of this package share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ..cluster import Cluster, running


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three machines; each test leaves them healthy, and without units."""
    with running(tmp_path_factory.mktemp("cluster")) as made:
        yield made
