"""Checks that no operator controls the login service that protects previews."""

from __future__ import annotations

from brain.store import Store, prefix_end
from fleet.apps.clones._preview_routes import Template
from fleet.apps.clones.records import CLONES
from fleet.apps.records import APPS
from fleet.ingress._sign_on import login_service
from fleet.ingress.certificates import names_for
from fleet.ingress.records import ROUTES, RouteRecord
from fleet.ingress.route_options import SignOn
from fleet.records import ACCESS, ENDPOINTS, Access, key_of, name_in

from ...access import matches
from ...call import Call


async def login_problem(call: Call, source: str, template: Template) -> str:
    """Return why the previews of ``source`` cannot rely on their login service, or an empty string."""
    auth = template.route.options.auth
    if auth is None:
        return ""
    now = call.wall()
    problem = await call.read(lambda store: _problem(store, source, auth, now), linearizable=False)
    return problem and f"the login service {auth.host} {problem}; it must be one that only administrators can change"


def _problem(store: Store, source: str, auth: SignOn, now: float) -> str:
    for service in _services(store, auth):
        application = service.rpartition(".")[2] if "." in service else ""
        if application == source or key_of(CLONES, application) in store.live:
            return f"belongs to {application}"
        if application and key_of(APPS, application) not in store.live:  # An operator could give a clone that name.
            return f"belongs to {application}, which is not deployed"
        prefix = key_of(ENDPOINTS, service, "")
        units = [key.decode().rpartition("/")[2] for key, _ in store.range(prefix, prefix_end(prefix))]
        for key, item in store.range(ACCESS, prefix_end(ACCESS)):
            access = Access.load(item.value)
            is_operated = application in access.applications or any(matches(access.units, unit) for unit in units)
            if is_operated and access.ends > now:
                return f"is operated by {name_in(ACCESS, key)}"
    return ""


def _services(store: Store, auth: SignOn) -> list[str]:
    """Return the cluster's services that a login's host name leads to, directly or through the ingress."""
    if service := login_service(auth):
        return [service]
    items = [store.live.get(key_of(ROUTES, name)) for name in names_for(auth.host)]
    below = key_of(ROUTES, auth.host, "")
    items += (item for _, item in store.range(below, prefix_end(below)))
    return [RouteRecord.load(item.value).service for item in items if item is not None]
