"""fleet's HTTP API as fleetctl used it: units, states, machines, metadata, pagination and errors."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from ...waiting import wait_until
from ..cluster import Cluster

SLEEP = [
    {"section": "Service", "name": "ExecStart", "value": "/bin/sleep infinity"},
    {"section": "X-Fleet", "name": "Conflicts", "value": "loop@*.service"},
]


class Fleet:
    """An administrator at one host's socket."""

    def __init__(self, cluster: Cluster, number: int = 1) -> None:
        self.cluster = cluster
        self.number = number

    def ask(self, method: str, path: str, body: Any = None, **headers: str) -> tuple[int, Any]:
        sent = {"Content-Type": "application/json"} if body is not None else {}
        data = body if isinstance(body, bytes) else json.dumps(body).encode() if body is not None else None
        sent |= {name.replace("_", "-"): value for name, value in headers.items()}
        answer = self.cluster.administer(self.number, method, f"/fleet/v1{path}", data, sent)
        return answer.status, answer.json() if answer.text else None

    def put(self, name: str, state: str, options: Any = None) -> int:
        body = {"name": name, "desiredState": state} | ({"options": options} if options is not None else {})
        return self.ask("PUT", f"/units/{name}", body)[0]

    def states(self, **query: str) -> dict[str, dict[str, Any]]:
        text = "&".join(f"{key}={value}" for key, value in query.items())
        return {row["name"]: row for row in self.ask("GET", f"/state?{text}")[1]["states"]}

    def everything(self, what: str) -> list[dict[str, Any]]:
        """All pages of a listing."""
        found: list[dict[str, Any]] = []
        status, page = self.ask("GET", f"/{what}")
        while True:
            assert status == 200
            found += page[what]
            if "nextPageToken" not in page:
                return found
            status, page = self.ask("GET", f"/{what}?nextPageToken={page['nextPageToken']}")


@pytest.fixture
def fleet(cluster: Cluster) -> Iterator[Fleet]:
    client = Fleet(cluster)
    yield client
    for unit in client.everything("units"):
        assert client.ask("DELETE", f"/units/{unit['name']}")[0] == 204
    wait_until("all units are gone", lambda: not client.everything("units") and not client.states())


def test_a_unit_is_created_started_stopped_replaced_and_destroyed(fleet: Fleet) -> None:
    """Each step returns the status code that fleet returned."""
    name = "loop@1.service"
    assert fleet.put(name, "inactive") == 409  # no options
    assert fleet.put(name, "launched", SLEEP) == 201
    wait_until("it runs", lambda: fleet.states().get(name, {}).get("systemdSubState") == "running")
    status, unit = fleet.ask("GET", f"/units/{name}")
    machines = {row["id"] for row in fleet.ask("GET", "/machines")[1]["machines"]}
    assert status == 200 and unit["machineID"] in machines and len(machines) == 3
    assert (unit["desiredState"], unit["currentState"], unit["options"]) == ("launched", "launched", SLEEP)
    assert fleet.ask("PUT", f"/units/{name}", {"options": SLEEP})[0] == 409  # nothing to change
    state = fleet.ask("GET", f"/state/{name}")[1]
    assert (state["systemdLoadState"], state["systemdActiveState"], len(state["hash"])) == ("loaded", "active", 40)
    assert fleet.states(machineID=unit["machineID"]) and not fleet.states(unitName="other.service")
    assert fleet.put(name, "loaded") == 204
    wait_until("it stopped", lambda: fleet.ask("GET", f"/units/{name}")[1]["currentState"] == "loaded")
    other = [*SLEEP, {"section": "Service", "name": "Environment", "value": "A=1"}]
    assert fleet.put(name, "launched", other) == 201
    wait_until("it runs anew", lambda: fleet.ask("GET", f"/units/{name}")[1]["currentState"] == "launched")
    assert fleet.ask("GET", f"/units/{name}")[1]["options"] == other
    assert fleet.put(name, "inactive") == 204
    wait_until("it is nowhere", lambda: fleet.ask("GET", f"/units/{name}")[1]["currentState"] == "inactive")
    assert fleet.ask("DELETE", f"/units/{name}")[0] == 204
    assert [fleet.ask(method, f"/units/{name}")[0] for method in ("DELETE", "GET")] == [404, 404]


@pytest.mark.slow("It adds little to the merge check.")
def test_invalid_requests_are_refused_and_change_nothing(fleet: Fleet) -> None:
    """Errors have fleet's format and status codes."""
    wrong = [
        (400, "PUT", "/units/a.service", {"name": "b.service", "desiredState": "launched", "options": SLEEP}),
        (400, "PUT", "/units/a.service", {"desiredState": "flying", "options": SLEEP}),
        (
            400,
            "PUT",
            "/units/a.service",
            {"desiredState": "launched", "options": [{"section": "Service", "name": "ExecStrt", "value": "/a"}]},
        ),
        (400, "PUT", "/units/a.service", {"desiredState": "launched", "options": [{"section": "Service"}]}),
        (400, "PUT", "/units/a.target", {"desiredState": "launched", "options": SLEEP}),
        (400, "PUT", "/units/a@.service", {"desiredState": "launched", "options": SLEEP}),
        (400, "PUT", "/units/a.service", b"{"),
        (400, "GET", "/units?nextPageToken=nonsense", None),
        (405, "POST", "/units", {}),
        (404, "GET", "/nothing", None),
        (404, "GET", "/units/none.service", None),
        (400, "PATCH", "/machines", [{"op": "noop", "path": "/x/metadata/a", "value": "1"}]),
        (400, "PATCH", "/machines", [{"op": "add", "path": "/x/foo", "value": "1"}]),
        (400, "PATCH", "/machines", [{"op": "add", "path": "/x/metadata/a", "value": ""}]),
        (400, "PATCH", "/machines", [{"op": "add", "path": "/nobody/metadata/a", "value": "1"}]),
    ]
    for expected, method, path, body in wrong:
        status, answer = fleet.ask(method, path, body)
        assert (status, answer["error"]["code"]) == (expected, expected) and answer["error"]["message"], (
            method,
            path,
            body,
            answer,
        )
    assert fleet.ask("PUT", "/units/a.service", b"{}", Content_Type="text/plain")[0] == 415
    assert not fleet.everything("units")


def test_patched_metadata_affects_placement(fleet: Fleet) -> None:
    """Both forms of a value work, and a unit leaves a machine that no longer matches."""
    ids = sorted(row["id"] for row in fleet.ask("GET", "/machines")[1]["machines"])
    assert (
        fleet.put(
            "fast.service",
            "launched",
            [SLEEP[0], {"section": "X-Fleet", "name": "MachineMetadata", "value": "disk=ssd"}],
        )
        == 201
    )
    path = f"/{ids[1]}/metadata/disk"
    assert (
        fleet.ask(
            "PATCH",
            "/machines",
            [
                {"op": "add", "path": path, "value": "ssd"},
                {"op": "add", "path": f"/{ids[0]}/metadata/a", "value": {"value": "1"}},
            ],
        )[0]
        == 204
    )
    wait_until("it runs there", lambda: fleet.states().get("fast.service", {}).get("systemdActiveState") == "active")
    assert fleet.states()["fast.service"]["machineID"] == ids[1]
    shown = {row["id"]: row["metadata"] for row in fleet.ask("GET", "/machines")[1]["machines"]}
    assert (shown[ids[0]], shown[ids[1]]) == ({"a": "1"}, {"disk": "ssd"})
    assert (
        fleet.ask(
            "PATCH", "/machines", [{"op": "remove", "path": path}, {"op": "remove", "path": f"/{ids[0]}/metadata/a"}]
        )[0]
        == 204
    )
    wait_until("it left", lambda: not fleet.states())


def test_listings_are_paginated_and_equal_on_every_host(fleet: Fleet, cluster: Cluster) -> None:
    """Pages have a hundred entries; fleetctl's discovery document is served."""
    files = []
    for number in range(120):
        file = cluster.dir / f"p{number:03}.service"
        file.write_text("[Service]\nExecStart=/bin/true\n")
        files.append(str(file))
    cluster.ok("unit", "submit", *files)
    names = [row["name"] for row in fleet.everything("units")]
    assert len(names) == 120 and names == sorted(names)
    assert len(fleet.ask("GET", "/units")[1]["units"]) == 100
    assert [row["name"] for row in Fleet(cluster, 3).everything("units")] == names
    assert fleet.ask("GET", "/discovery")[1]["resources"]["units"]["methods"]["put2"]["httpMethod"] == "PUT"
