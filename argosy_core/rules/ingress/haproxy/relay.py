"""The part of HAProxy's configuration that keeps a client from repeating a request which an instance has received.

HAProxy reports a lost instance with 502 only to the first request of an HTTP/1 connection.  It tells any other client
to try again.  So a request with side effects passes HAProxy twice, the second time on a connection of its own.

That raises the CPU time of a small POST from 0.08 ms to 0.30 ms in HAProxy 2.6. GET, HEAD and OPTIONS are not
relayed, because repeating them is harmless, and hides a crash from the visitor.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from ...unitfile.ingress.route_options import H2C, NO_OPTIONS, RouteOptions
from ...unitfile.ingress.routes import is_stream
from ..proxy import Layout
from .listeners import IS_SECURE
from .route_rules import FLAGS, RESPONSE_S, abort_option
from .waiting_room import LONGEST_WAIT_S

#: The map file that leads from the backend of a route to that of its relay.
MAP = "relays.map"
#: Likewise for the requests that are about to wait.  Those relays end a request when its client leaves.
WATCHING_MAP = "watching-relays.map"
#: The seconds by which a relay outwaits its route, which may hold a request and try several instances.
_MARGIN_S = LONGEST_WAIT_S + 30
#: A stopping worker no longer listens, so it relays only if another one has replaced it.
TO_RELAY = f"""\
  acl has_relay var(txn.relay) -m found
  use_backend %[var(txn.relay)] if has_relay !{{ stopping }} || has_relay {{ str(replaced) -m str -f {FLAGS} }}"""


def rules(plain_map: str, secure_map: str) -> str:
    """Return the lines of a frontend that choose a relay, given the maps from locations to backends."""
    choose = "http-request set-var(txn.relay) var(txn.location)"
    return f"""\
  acl is_direct method GET HEAD OPTIONS
  # These schemes authenticate a connection, in several requests.
  acl is_direct req.fhdr(authorization) -m beg NTLM Negotiate
  acl needs_connection req.fhdr(authorization) -m beg NTLM Negotiate
  acl needs_connection req.fhdr(upgrade) -m found
  {choose},map_beg({secure_map}),map_str({MAP}) if !is_direct {IS_SECURE}
  {choose},map_beg({plain_map}),map_str({MAP}) if !is_direct !{IS_SECURE}"""


def entries(layout: Layout, backend_name: Callable[[str], str]) -> dict[str, str]:
    """Return the entries of :data:`MAP`."""
    return {backend_name(route): _name(options) for route, options in _relayed(layout).items()}


def watching_entries(layout: Layout, backend_name: Callable[[str], str]) -> dict[str, str]:
    """Return the entries of :data:`WATCHING_MAP`."""
    return {backend_name(route): _name(options) for route, options in _watched(layout).items()}


def sections(layout: Layout, socket: str) -> list[str]:
    """Return the backends that lead to ``socket``.  Routes share one if their options allow that."""
    by_name = {_name(options): options for options in (*_relayed(layout).values(), *_watched(layout).values())}
    return [_backend(by_name[name], socket) for name in sorted(by_name)]


def _relayed(layout: Layout) -> dict[str, RouteOptions]:
    """Return the options of the routes with a relay.  gRPC has none, because it needs HTTP/2 from end to end."""
    routes = ((route, layout.options.get(route, NO_OPTIONS)) for route in layout.routes if not is_stream(route))
    return {route: options for route, options in routes if options.protocol != H2C}


def _watched(layout: Layout) -> dict[str, RouteOptions]:
    """Return the routes whose abandoned requests the waiting room drops, with the options of their relays."""
    routes = _relayed(layout).items()
    return {route: replace(one, aborts_on_close=True) for route, one in routes if not one.delivers_abandoned}


def _name(options: RouteOptions) -> str:
    return f"relay:{options.timeout_s}:{options.aborts_on_close:d}"


def _backend(options: RouteOptions, socket: str) -> str:
    return f"""\
backend {_name(options)}
  option http-server-close
  {abort_option(options.aborts_on_close)}
  timeout server {(options.timeout_s or RESPONSE_S) + _MARGIN_S}s
  http-request set-log-level silent
  server current {socket}"""
