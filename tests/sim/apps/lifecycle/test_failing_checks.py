"""A Compose service whose check fails keeps serving through restarts of its host and of its container."""

from __future__ import annotations

from typing import Any

import pytest

from argosy_core.rules.records import ENDPOINTS, EndpointRecord

from ...ports.processes import SimHandle
from ..test_depends_on import CHECKED, HEALTHY, Composed
from .test_slowness import report_health, restart_host, single

__all__ = ["single"]

WORKER = {"worker": {"depends_on": {"web": HEALTHY}}}
with_and_without_dependent = pytest.mark.parametrize("others", [{}, WORKER], ids=["alone", "awaited"])


def site(**extension: object) -> dict[str, Any]:
    routes = ["open.test,port=80,tls=none,fail-open", "closed.test,port=80,tls=none"]
    return {"web": CHECKED | {"network_mode": "host", "x-argosy": {"route": routes, **extension}}}


def served(shop: Composed) -> set[str]:
    shop.world.run(5)
    live = shop.fleet.machines[0].host.raft.view.store.live
    endpoints = [EndpointRecord.load(item.value) for key, item in live.items() if key.startswith(ENDPOINTS)]
    return {route for endpoint in endpoints for route in filter(endpoint.offers, endpoint.routes)}


def test_a_restart_of_the_host_repeats_no_post_start_hook(single: Composed, monkeypatch: pytest.MonkeyPatch) -> None:
    steps = []
    run = SimHandle.run

    def record(handle: SimHandle, step: str, command: Any) -> None:
        steps.append(step)
        run(handle, step, command)

    monkeypatch.setattr(SimHandle, "run", record)
    assert not single.up({"web": CHECKED | {"post_start": [{"command": ["createdb", "shop"]}]}} | WORKER)
    restart_host(single)
    report_health(single, "web", "healthy")
    single.world.run(5)
    assert steps.count("start-post.0") == 1


def test_an_awaited_service_keeps_its_routes_through_a_restart_of_the_host(single: Composed) -> None:
    assert not single.up(site() | WORKER)
    restart_host(single)
    assert served(single) == {"open.test", "closed.test"}, "also while a slow engine has not stated its health"
    report_health(single, "web", "unhealthy")
    assert served(single) == {"open.test"}


@with_and_without_dependent
@pytest.mark.parametrize("heals", [True, False], ids=["healing", "crash"])
def test_a_route_fails_open_after_an_automatic_restart(single: Composed, others: dict[str, Any], heals: bool) -> None:
    assert not single.up(site(heal=heals) | others)
    single.fleet.machines[0].place.ledger.has_traffic = lambda *_: False  # Only planned stops are withdrawn first.
    single.check_s = 1000
    single.started.clear()
    report_health(single, "web", "unhealthy")
    if not heals:
        single.stage.end("shop-web")
    single.world.run(5)
    for status in ("starting", "unhealthy"):
        report_health(single, "web", status)
        assert served(single) == {"open.test"}
    single.world.run(20)
    assert single.started == ["web"]
