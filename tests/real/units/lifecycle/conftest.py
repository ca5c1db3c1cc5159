"""The cluster that the tests of this package share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ...cluster import Cluster, running
from .services import METADATA


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three machines with metadata in their configuration."""
    with running(tmp_path_factory.mktemp("cluster"), metadata=METADATA) as made:
        yield made


@pytest.fixture(autouse=True)
def _no_units_are_left(cluster: Cluster) -> Iterator[None]:
    yield
    cluster.destroy_all()
