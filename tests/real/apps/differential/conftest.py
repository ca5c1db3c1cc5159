"""One site for all comparisons with Compose."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .... import docker_compose
from ...network.site import ENGINE, Site, missing, running_site


@pytest.fixture(scope="package")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """Argosy has one machine, and Compose has the engine of the client."""
    if why := missing():
        pytest.skip(why)
    docker_compose.program()
    with running_site(tmp_path_factory.mktemp("differential"), 1, 0) as made:
        made.client.start_engine(ENGINE)
        yield made
