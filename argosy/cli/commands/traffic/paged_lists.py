"""Reads all routes or services in pages, so that no host encodes every instance of a large fleet at once."""

from __future__ import annotations

from typing import Any

from actors.operator.verbs.traffic import ingress, service

from ...session import ClientSession

#: The number of instances at which a page ends.
PAGE_INSTANCES = 2_000


def services(session: ClientSession) -> list[dict[str, Any]]:
    """Return the whole answer of ``service.list``."""
    rows: list[dict[str, Any]] = session.call(service.LIST(limit=PAGE_INSTANCES))
    while rows and (after := rows[-1].pop("next", "")):
        rows += session.call(service.LIST(limit=PAGE_INSTANCES, after=after))
    return rows


def routes(session: ClientSession) -> dict[str, Any]:
    """Return the whole answer of ``ingress.list``.

    A HAProxy reports on all its instances at once, so the states of all routes come from one request.
    """
    page: dict[str, Any] = session.call(ingress.LIST(limit=PAGE_INSTANCES))
    if "next" not in page:
        return page
    listing: dict[str, Any] = session.call(ingress.LIST(endpoints_max=0))
    endpoints = {row["route"]: row["endpoints"] for row in page["routes"]}
    while "next" in page:
        page = session.call(ingress.LIST(limit=PAGE_INSTANCES, after=page["next"], with_machines=False))
        endpoints.update((row["route"], row["endpoints"]) for row in page["routes"])
    for row in listing["routes"]:
        row.pop("omitted", None)
        row["endpoints"] = endpoints.get(row["route"], [])
    return listing
