"""What a visitor gets from a simulated proxy, which follows its configuration as HAProxy would."""

from __future__ import annotations

from collections.abc import Sequence
from http import HTTPStatus
from typing import NamedTuple

from argosy_core.rules.ingress.haproxy.sign_on import login_name
from argosy_core.rules.ingress.proxy import Layout, Wanted
from argosy_core.rules.unitfile.ingress.route_options import NO_OPTIONS

from .containers import Container

#: The ranges that routes may allow, and one that none does.
OFFICES = ("192.0.2.0/24", "198.51.100.0/24")
ELSEWHERE = "203.0.113.0/24"
#: The login service of routes with ``auth=``. It admits every visitor who has a session.
LOGIN = "http://login.example.test:4180/"


class Visitor(NamedTuple):
    """A client. Passwords are numbered from 1 in the order in which they were set, and 0 is none."""

    network: str = ELSEWHERE
    password: int = 0
    has_session: bool = False


class Response(NamedTuple):
    status: HTTPStatus
    application: str = ""  # whose container has answered
    is_maintenance_page: bool = False


def password_hash(number: int) -> str:
    return f"$5$salt${number:043d}"


def visit(wanted: Wanted | None, running: Sequence[Container], url: str, visitor: Visitor) -> Response:
    """Request a URL, which is written like the name of a route."""
    if wanted is None or (layout := wanted.layout) is None:
        return Response(HTTPStatus.SERVICE_UNAVAILABLE)
    route = max((name for name in layout.routes if f"{url}/".startswith(f"{name}/")), key=len, default="")
    if not route:
        return Response(HTTPStatus.NOT_FOUND)
    if refusal := _refusal(layout, route, visitor):
        return Response(refusal)
    if (auth := layout.options.get(route, NO_OPTIONS).auth) is not None:
        if not wanted.logins.get(login_name(auth)):
            return Response(HTTPStatus.SERVICE_UNAVAILABLE)
        if not visitor.has_session:
            return Response(HTTPStatus.UNAUTHORIZED)
    if route in layout.maintenance:
        return Response(HTTPStatus.SERVICE_UNAVAILABLE, is_maintenance_page=True)
    enforced = {(name, kind) for name, options in layout.options.items() for kind in options.protections}
    servers = wanted.servers.get(route, ())
    addresses = {server.host for server in servers if enforced.issuperset(wanted.required.get(server.instance, ()))}
    for container in running:
        if container.address in addresses:
            return Response(HTTPStatus.OK, container.application)
    return Response(HTTPStatus.SERVICE_UNAVAILABLE)


def _refusal(layout: Layout, route: str, visitor: Visitor) -> HTTPStatus | None:
    options = layout.options.get(route, NO_OPTIONS)
    if options.allow and visitor.network not in options.allow:
        return HTTPStatus.FORBIDDEN
    if not options.password_secret:
        return None
    if options.password_secret not in layout.users:
        return HTTPStatus.SERVICE_UNAVAILABLE
    hashes = dict(layout.users[options.password_secret]).values()
    return None if password_hash(visitor.password) in hashes else HTTPStatus.UNAUTHORIZED
