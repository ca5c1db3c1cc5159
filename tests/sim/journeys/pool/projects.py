"""The Compose projects of a journey of the fleet."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from ..project import CHECK, DATABASE, ROWS, SERVER
from .model import GIB, OFFICE, QUEUE, SEARCH, SHOP, STAGING, Pool, Trait

BROKER = "r.test/broker:1"
INDEX = "r.test/index:1"
TOOL = "r.test/tool:1"
#: An image with a ``VOLUME`` for its rows.
NOTES = "r.test/notes:1"
#: The services that always keep running, by application.
SERVICES = {
    SHOP: ("db", "web"),
    STAGING: ("db", "web"),
    QUEUE: ("broker",),
    SEARCH: ("index",),
    OFFICE: ("finder", "web"),
}
#: The services whose replacements start before they stop, which takes a route.
STARTS_FIRST = ("web",)
URLS = {SHOP: "shop.test", STAGING: "staging.test", OFFICE: "office.test"}
#: A word in a tag: the health check of the web server never passes.
AILS = "ails"
#: The shipped file that the wiki writes.
SETTINGS = "settings.json"
#: An address that only one machine has.
PRIVATE_ADDRESS = "100.70.1.2"
#: The office's nightly job, and the second of the day at which it is due.
JOB = "report"
JOB_DUE_S = 3 * 3600
_DEFAULT_CHECK = {"test": CHECK["test"]}
#: The name and the keys of the service that has each trait.
_TRAITS: dict[Trait, tuple[str, dict[str, Any]]] = {
    "image volume": ("notes", {"image": NOTES}),
    "unnamed volume": ("notes", {"image": NOTES}),
    "written file": ("wiki", {"volumes": [f"./{SETTINGS}:/app/{SETTINGS}"]}),
    "exclusive": ("mailer", {"x-argosy": {"on_partition": "stop"}}),
    "nightly job": (JOB, {"restart": "no", "deploy": {}, "x-argosy": {"schedule": "*-*-* 03:00:00 UTC"}}),
    "bound port": ("panel", {"ports": [f"{PRIVATE_ADDRESS}:8080:8080"]}),
}
#: The label that a constrained queue needs, with the value ``yes``.
LABEL = "queues"
_DATABASE_RESERVES = 3 * GIB // 4


def services_of(pool: Pool, application: str) -> tuple[str, ...]:
    """Return the services of an application that keep running."""
    further = (_TRAITS[trait][0] for trait in pool.traits if application == OFFICE)
    return (*SERVICES[application], *(service for service in further if service != JOB))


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
    """Write an application's project, and return the command that deploys it. Only web servers use ``image``."""
    directory = application
    options = []
    if application == QUEUE:
        project = _queue(pool)
    elif application == SEARCH:
        project = _search(pool)
    else:
        project = _office(pool, image) if application == OFFICE else _shop(pool, application, image)
        directory = OFFICE if application == OFFICE else SHOP
        options = ["--name", application, "--route", f"web={URLS[application]},port=80,tls=none"]
    (folder / directory).mkdir(exist_ok=True)
    if application == OFFICE:
        (folder / directory / SETTINGS).write_text("{}")
    (folder / directory / "compose.yaml").write_text(json.dumps(project))
    return ["app", "deploy", directory, *options]


def _shop(pool: Pool, application: str, image: str) -> dict[str, Any]:
    services = {
        "db": {
            **SERVER,
            "image": DATABASE,
            "volumes": [f"rows:{ROWS}"],
            "healthcheck": _check(pool),
            "x-argosy": {"heal": pool.heals},
        },
        "migrate": {"image": image, "depends_on": ["db"]},
        "web": {
            **SERVER,
            "image": image,
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            "deploy": {**SERVER["deploy"], "replicas": pool.replicas},
            "healthcheck": _check(pool),
            "secrets": ["token"],
            "x-argosy": {"heal": pool.heals},
        },
    }
    if application == SHOP and pool.has_priority:
        services["db"] |= _reserving(_DATABASE_RESERVES)
        services["db"]["x-argosy"]["priority"] = 80
    secrets = {"token": {"external": True}}
    return {"services": services, "volumes": {"rows": {}}, "secrets": secrets}


def _office(pool: Pool, image: str) -> dict[str, Any]:
    services = {
        "finder": {**SERVER, "image": TOOL, "healthcheck": _check(pool)},
        "web": {
            **SERVER,
            "image": image,
            "depends_on": {"finder": {"condition": "service_healthy"}},
            "deploy": {**SERVER["deploy"], "replicas": pool.replicas},
            "healthcheck": _check(pool),
        },
    }
    for trait in pool.traits:
        name, keys = _TRAITS[trait]
        services[name] = {**SERVER, "image": TOOL, **keys}
    if "exclusive" in pool.traits:
        services["mailer"]["deploy"] = {**SERVER["deploy"], "replicas": len(pool.servers)}
    return {"services": services}


def _check(pool: Pool) -> dict[str, Any]:
    return _DEFAULT_CHECK if pool.has_default_checks else CHECK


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
