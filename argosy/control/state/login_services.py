"""Finds what answers the questions of a route with ``auth=``."""

from __future__ import annotations

from typing import NamedTuple

from argosy_core.rules.ingress.certificates.records import names_for
from argosy_core.rules.ingress.haproxy.sign_on import login_service
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from argosy_core.rules.records import endpoints_prefix, key_of, names_in_endpoint_key
from argosy_core.rules.unitfile.ingress.route_options import SignOn
from argosy_core.store.store import Store, prefix_end


class LoginService(NamedTuple):
    """A service of the cluster: the application that its name stands for, if any, and its healthy instances."""

    application: str
    units: list[str]


def login_services(store: Store, auth: SignOn) -> list[LoginService]:
    """Return the cluster's services that a login's host name leads to, directly or through the ingress."""
    found = []
    for service in _names(store, auth):
        prefix = endpoints_prefix(service)
        units = [names_in_endpoint_key(key).unit for key, _ in store.range(prefix, prefix_end(prefix))]
        found.append(LoginService(service.rpartition(".")[2] if "." in service else "", units))
    return found


def _names(store: Store, auth: SignOn) -> list[str]:
    if service := login_service(auth):
        return [service]
    items = [store.live.get(key_of(ROUTES, name)) for name in names_for(auth.host)]
    below = key_of(ROUTES, auth.host, "")
    items += (item for _, item in store.range(below, prefix_end(below)))
    return [RouteRecord.load(item.value).service for item in items if item is not None]
