"""The parts of HAProxy's configuration for ``tls:HOST`` routes, whose connections reach a unit still encrypted.

While there is such a route, a TCP frontend has the HTTPS port and reads the server name in each handshake.  It hands
all other connections to the HTTPS frontend, through a socket and with the client's address in a PROXY header.

The ingress does not decrypt and encrypt again, because the unit would lose client certificates and the TLS-ALPN
challenge. All names of one port need the same protections, because a client can name one host in the handshake and
another in the request.
"""

from __future__ import annotations

from collections.abc import Callable

from ...unitfile.ingress.route_options import SECONDS_MAX
from ...unitfile.ingress.routes import TLS, WILDCARD, host_of, is_stream
from ..certificates.records import names_for
from ..proxy import Layout
from . import listeners
from .refusals import REFUSALS

#: Leads from a server name to a backend.
MAP = "passthrough.map"
#: Where the HTTPS frontend accepts the connections that are not passed through.
SOCKET = "terminate.sock"
_TERMINATE = "terminate"


def is_used(layout: Layout) -> bool:
    """Whether any route is passed through."""
    return any(route.startswith(TLS) for route in layout.routes)


def entries(layout: Layout, backend_name: Callable[[str], str]) -> dict[str, str]:
    """The entries of :data:`MAP`.  A wildcard does not apply to a host name that has a route of its own."""
    passed = {route.removeprefix(TLS): backend_name(route) for route in layout.routes if route.startswith(TLS)}
    hosts = (host_of(route) for route in layout.routes if not is_stream(route))
    return {host: _TERMINATE for host in hosts if names_for(host)[1] in passed} | passed


def _look_up(directive: str, host: str) -> str:
    """The rules that set ``txn.passthrough`` to the entry for a host name, or else for its wildcard."""
    name = f"{host},rtrim(.),lower"
    wildcard = f"""'{name},regsub("^[a-z0-9_-]+[.]",{WILDCARD}),map({MAP})'"""
    return f"""\
  {directive} set-var(txn.passthrough) {name},map({MAP}) if {{ {host} -m found }}
  {directive} set-var(txn.passthrough) {wildcard} unless {{ var(txn.passthrough) -m found }}"""


def sections(layout: Layout, binds: str, socket: str) -> str:
    """The TCP frontend, and the backend that leads to the HTTPS frontend at the address ``socket``."""
    connection_rules = "".join(f"  {rule}\n" for rule in listeners.connection_rules(layout.front))
    return f"""\
frontend tls
{binds}
{connection_rules}\
  tcp-request inspect-delay 30s
{_look_up("tcp-request content", "req.ssl_sni")}
  use_backend %[var(txn.passthrough)] if {{ var(txn.passthrough) -m found }}
  default_backend {_TERMINATE}

backend {_TERMINATE}
  # The HTTPS frontend ends idle connections, each after the timeout of its route.
  timeout tunnel {SECONDS_MAX + 60}s
  server https {socket} send-proxy-v2"""


def misdirected_rules() -> str:
    """The rules of the HTTPS frontend.  A browser may reuse a connection for every name in a wildcard certificate."""
    answer = REFUSALS["misdirected"].answer()
    is_passed = f"{{ var(txn.passthrough) -m found }} !{{ var(txn.passthrough) -m str {_TERMINATE} }}"
    is_health_check = f"{{ path {listeners.READY_PATH} {listeners.ALIVE_PATH} }}"
    return f"""\
{_look_up("http-request", "req.hdr(host),field(1,:/)")}
  http-request set-var(txn.reason) str(misdirected) if {is_passed} !{is_health_check}
  http-request return {answer} if {{ var(txn.reason) -m found }}"""
