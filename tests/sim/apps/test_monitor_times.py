"""A release pays its monitor time once where that is safe, and nobody waits for that of a rollback."""

from __future__ import annotations

from typing import Any

import pytest

from actors.local import identity
from fleet.apps.records import APPS, AppRecord
from fleet.records import key_of

from .test_depends_on import CHECKED, HEALTHY, Composed, shop
from ...fleet.compose.projects import volume

__all__ = ["shop"]

MONITOR_S = 10
NAMES = ["api", "gateway", "web", "proxy"]
STARTED = {"condition": "service_started"}


def chain(edition: int, **keys: Any) -> dict[str, Any]:
    """Each service depends on the one before it."""
    shared = {"restart": "always", "environment": {"EDITION": str(edition)}} | keys
    services = {name: shared | {"depends_on": {first: STARTED}} for first, name in zip(NAMES, NAMES[1:], strict=False)}
    return {"api": shared} | services


def seconds_of_last_release(shop: Composed) -> float:
    release = record(shop).releases[-1]
    return release.ended - release.began


def record(shop: Composed) -> AppRecord:
    return AppRecord.load(shop.fleet.leader().host.raft.view.store.live[key_of(APPS, "shop")].value)


def roll_back(shop: Composed) -> str:
    shop.started.clear()
    shop.fleet.do("app.rollback", name="shop")
    return str(shop.ended()["reason"])


def test_a_chain_pays_once_in_a_release_and_nothing_in_a_rollback(shop: Composed) -> None:
    assert not shop.up(chain(1)) and not shop.up(chain(2))
    print(seconds_of_last_release(shop))
    assert shop.started == NAMES and MONITOR_S < seconds_of_last_release(shop) < 20
    assert not roll_back(shop)
    assert shop.started == NAMES and seconds_of_last_release(shop) < 8
