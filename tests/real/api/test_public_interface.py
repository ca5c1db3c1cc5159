"""A real host serves every route of the inventory, and the examples of docs/reference/python.md operate it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from transport.local import LocalConnection

from ...answers import Answer
from ...interface import inventory
from ...interface.examples import EXAMPLES, Example
from ...waiting import PATIENCE_S
from ..cluster import Cluster, running


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One machine, without a container engine."""
    folder = tmp_path_factory.mktemp("host")
    with running(folder, 1, engine=f"unix://{folder}/no-engine.sock") as cluster:
        yield cluster


def request(host: Cluster, method: str, path: str) -> Answer:
    """An administrator's request.  Its body is malformed, so that it starts no watch and changes no setting."""
    connection = LocalConnection(host.admin_socket(1), PATIENCE_S)
    try:
        body = b"{" if method in ("POST", "PUT", "PATCH") else None
        connection.request(method, path, body, {"Content-Type": "application/cbor"})
        return Answer.read(connection.getresponse(), errors="replace")
    finally:
        connection.close()


def is_served(host: Cluster, method: str, path: str) -> bool:
    """A route with a name in it may answer 404 for that name, but not as it does for a path that nobody serves."""
    answer = request(host, method, path)
    if answer.status == 404 and path.endswith("/NAME"):
        unknown = request(host, method, path.replace("/NAME", "-unknown/NAME"))
        return unknown.status in (404, 405) and (answer.text, {*answer.headers}) != (unknown.text, {*unknown.headers})
    return answer.status not in (404, 405)


def test_every_recorded_route_is_served(host: Cluster) -> None:
    routes = [line.split()[1:] for line in inventory.read() if line.startswith("route ")]
    assert routes
    missing = [f"{method} {path}" for path, method in routes if not is_served(host, method, path)]
    assert not missing, "\n".join(missing)


@pytest.mark.slow("It adds little to the merge check.")
@pytest.mark.parametrize(
    "route", ["GET /unknown", "GET /v2/stats/unknown", "PUT /fleet/v1/state/NAME", "GET /v2/auth/groups/NAME"]
)
def test_a_route_that_does_not_exist_is_noticed(host: Cluster, route: str) -> None:
    assert not is_served(host, *route.split())


@pytest.mark.parametrize("example", [one for one in EXAMPLES if one.needs_cluster], ids=lambda one: one.name)
def test_an_example_prints_what_the_page_shows(host: Cluster, example: Example, tmp_path: Path) -> None:
    where = host.admin_socket(1) if "LocalClient" in example.source else host.context
    assert example.run(tmp_path, str(where)) == example.output
