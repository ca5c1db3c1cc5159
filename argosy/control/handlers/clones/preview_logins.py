"""Checks that no operator controls the login service that protects previews."""

from __future__ import annotations

from argosy_core.rules.apps.clones.preview_routes import Template
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.records import ACCESS, Access, key_of, name_in
from argosy_core.rules.unitfile.ingress.route_options import SignOn
from argosy_core.store.store import Store, prefix_end

from ...access import matches
from ...call import Call
from ...state.login_services import login_services


async def login_problem(call: Call, source: str, template: Template) -> str:
    """Return why the previews of ``source`` cannot rely on their login service, or an empty string."""
    auth = template.route.options.auth
    if auth is None:
        return ""
    now = call.wall()
    problem = await call.read(lambda store: _problem(store, source, auth, now), linearizable=False)
    return problem and f"the login service {auth.host} {problem}; it must be one that only administrators can change"


def _problem(store: Store, source: str, auth: SignOn, now: float) -> str:
    for application, units in login_services(store, auth):
        if application == source or key_of(CLONES, application) in store.live:
            return f"belongs to {application}"
        if application and key_of(APPS, application) not in store.live:  # An operator could give a clone that name.
            return f"belongs to {application}, which is not deployed"
        for key, item in store.range(ACCESS, prefix_end(ACCESS)):
            access = Access.load(item.value)
            is_operated = application in access.applications or any(matches(access.units, unit) for unit in units)
            if is_operated and access.ends > now:
                return f"is operated by {name_in(ACCESS, key)}"
    return ""
