"""The Compose projects of a journey of the fleet."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from ..project import CHECK, DATABASE, ROWS, SERVER
from .model import GIB, QUEUE, SEARCH, SHOP, STAGING, Pool

BROKER = "r.test/broker:1"
INDEX = "r.test/index:1"
#: The services that keep running, by application.
SERVICES = {SHOP: ("db", "web"), STAGING: ("db", "web"), QUEUE: ("broker",), SEARCH: ("index",)}
URLS = {SHOP: "shop.test", STAGING: "staging.test"}
#: The label that a constrained queue needs, with the value ``yes``.
LABEL = "queues"
_DATABASE_RESERVES = 3 * GIB // 4


def secret_of(application: str) -> str:
    return f"{application}.token"


def reservation(pool: Pool, application: str, service: str) -> int:
    """Return the bytes that a service reserves."""
    if application == SEARCH and pool.search_states == "reservation":
        return pool.search_gib * GIB
    if application == SHOP and service == "db" and pool.has_priority:
        return _DATABASE_RESERVES
    return 0


def write(folder: Path, pool: Pool, application: str, image: str) -> list[str]:
    """Write an application's project, and return the command that deploys it. Only the shop's copies use ``image``."""
    directory = application
    options = []
    if application == QUEUE:
        project = _queue(pool)
    elif application == SEARCH:
        project = _search(pool)
    else:
        project = _shop(pool, application, image)
        directory = SHOP
        options = ["--name", application, "--route", f"web={URLS[application]},port=80,tls=none"]
    (folder / directory).mkdir(exist_ok=True)
    (folder / directory / "compose.yaml").write_text(json.dumps(project))
    return ["app", "deploy", directory, *options]


def _shop(pool: Pool, application: str, image: str) -> dict[str, Any]:
    services = {
        "db": {
            **SERVER,
            "image": DATABASE,
            "volumes": [f"rows:{ROWS}"],
            "healthcheck": CHECK,
            "x-argosy": {"heal": pool.heals},
        },
        "migrate": {"image": image, "depends_on": ["db"]},
        "web": {
            **SERVER,
            "image": image,
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            "deploy": {**SERVER["deploy"], "replicas": pool.replicas},
            "healthcheck": CHECK,
            "secrets": ["token"],
            "x-argosy": {"heal": pool.heals},
        },
    }
    if application == SHOP and pool.has_priority:
        services["db"] |= _reserving(_DATABASE_RESERVES)
        services["db"]["x-argosy"]["priority"] = 80
    secrets = {"token": {"external": True}}
    return {"services": services, "volumes": {"rows": {}}, "secrets": secrets}


def _queue(pool: Pool) -> dict[str, Any]:
    broker = {**SERVER, "image": BROKER, "volumes": [f"rows:{ROWS}"], "healthcheck": CHECK}
    if pool.is_constrained:
        broker["deploy"] = {**SERVER["deploy"], "placement": {"constraints": [f"node.labels.{LABEL}==yes"]}}
    return {"services": {"broker": broker}, "volumes": {"rows": {}}}


def _search(pool: Pool) -> dict[str, Any]:
    statements = {
        "": {},
        "limit": {"mem_limit": f"{pool.search_gib}g"},
        "generous limit": {"mem_limit": "100g"},
        "reservation": _reserving(pool.search_gib * GIB),
    }
    return {"services": {"index": {**SERVER, "image": INDEX, **statements[pool.search_states]}}}


def _reserving(size: int) -> dict[str, Any]:
    return {"deploy": {**SERVER["deploy"], "resources": {"reservations": {"memory": str(size)}}}}
