"""The HTTP routes and gRPC methods of a host; ``tests/real/api/test_public_interface.py`` requests each route."""

from __future__ import annotations

from collections.abc import Iterator

from argosy.gateway import fleet_api, fleetlock, page_files, server
from argosy.gateway.grpc import server as grpc_server
from argosy.gateway.v3 import request as v3
from transport.local import COMMAND_PATH

#: Routes that the gateway tells apart in code and not by a table, with their methods.
LISTED = {
    "/": "GET",
    "/metrics": "HEAD",
    "/ui/v1/call": "GET",
    "/ui/v1/events": "GET",
    "/ui/v1/overview": "GET",
    "/ui/v1/session": "GET",
    "/ui/v1/unit": "GET",
    "/v2/auth/enable": "GET PUT DELETE",
    "/v2/auth/roles": "GET",
    "/v2/auth/roles/NAME": "GET PUT DELETE",
    "/v2/auth/users": "GET",
    "/v2/auth/users/NAME": "GET PUT DELETE",
    "/v2/keys": "GET",
    "/v2/keys/NAME": "GET HEAD OPTIONS PUT POST DELETE",
    "/v2/machines": "GET HEAD",
    "/v2/members": "GET POST",
    "/v2/members/NAME": "PUT DELETE",
    "/v2/members/leader": "GET",
    "/v2/stats/leader": "GET",
    "/v2/stats/self": "GET",
    "/v2/stats/store": "GET",
    COMMAND_PATH: "POST",
}
#: Other files of the web page may change with it.
RELEASED_FILES = ("/ui/icon.svg", "/ui/page.css", "/ui/page.js")


def collect() -> Iterator[str]:
    yield from (f"route {path} {method}" for path, methods in LISTED.items() for method in methods.split())
    yield from (f"route {path} GET" for path in server._PAGES)
    yield from (f"route {path} GET" for path in RELEASED_FILES if page_files.find(path, "index.html"))
    yield from (f"route {path} POST" for path in fleetlock.PATHS)
    yield from (f"route {version}{path} POST" for version in ("/v3", "/v3beta") for path in v3.PATHS)
    for method, resource, segments in fleet_api._ROUTES:
        yield from (f"route {prefix}{resource}{'/NAME' * (segments - 1)} {method}" for prefix in fleet_api.PREFIXES)
    yield from (f"grpc {path.decode()}" for path in grpc_server._METHODS)
