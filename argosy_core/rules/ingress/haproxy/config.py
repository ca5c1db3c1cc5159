"""The files and the runtime commands of HAProxy 2.6 and later.

Users' host names and paths have only the alphabet that ``argosy_core/rules/unitfile/ingress/routes.py`` accepts, and
``route_rules.py`` escapes their options. Backends and servers are named by digests. All paths are relative to the
proxy's directory.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache

from kernel.util.host_port import join_host_port

from ...unitfile.ingress.route_options import H2C, NO_OPTIONS, PROXY, SECONDS_MAX
from ...unitfile.ingress.routes import ROUTES_MAX, WILDCARD, host_of, is_stream, tcp_port
from .. import challenges
from ..address import Address
from ..certificates.records import names_for
from ..proxy import Layout, Server, short_digest
from . import (
    enforcement,
    listeners,
    passes,
    passthrough,
    relay,
    request_log,
    response_times,
    route_rules,
    sign_on,
    waiting_room,
)

HTTP_MAP = "http.map"
HTTPS_MAP = "https.map"
CERTIFICATE_LIST = "certificates.list"
#: The self-signed certificate for host names that have no other.
DEFAULT_CERTIFICATE = "default.pem"
WORKER_SOCKET = "worker.sock"
#: The root directory of workers that have given up root's rights.
JAIL = "jail"
#: The backend of requests that match no route, and what the names of the routes' backends begin with.
UNROUTED = "unrouted"
ROUTE_PREFIX = "route:"
TCP_PREFIX = f"{ROUTE_PREFIX}tcp_"
#: What the names of the backends begin with that forward connections instead of requests.
STREAM_PREFIXES = (TCP_PREFIX, f"{ROUTE_PREFIX}tls_")
#: The frontends that clients connect to.
FRONTENDS = ("http", "https")
#: An empty ACL file, and the command that tells a worker through it that its next stop is a reload.
_FLAGS = route_rules.FLAGS
ANNOUNCE_RELOAD = f"add acl {_FLAGS} replaced"
#: Seconds for which a worker keeps its connections, such as WebSockets, after a reload.
OLD_WORKER_S_MAX = 3600
#: The reloads that an old worker outlives.
OLD_WORKERS_MAX = 100
HTTPS_PORT = 443
_SUCCESSOR_SOCKET = "successor.sock"
_WAITING_SOCKET = "waiting.sock"
#: The backup server of each route, and its id.  While enabled, it leads requests that find no instance to their wait.
HOLD = waiting_room.SERVER
HOLD_ID = 1
_NO_INSTANCE = 'content-type text/plain string "503 Service Unavailable: this route has no healthy instance\\n"'
#: The table that counts the accepted WebSockets, and the open ones and event streams, by :func:`stream_key`.
STREAMS = "streams"
#: Seconds between the checks of a healthy instance.
_CHECK_S = 2
#: Checks find dead instances while the store cannot.  Only a connection is made: units have their own health checks.
#: Not ``on-marked-down shutdown-sessions``: it also ends requests that would be tried on another instance.
_CHECKS = f"check inter {_CHECK_S}s fastinter 500ms downinter 500ms rise 1 fall 2 observe layer4 error-limit 3"
#: In a large fleet, the healthy instances of a route share so many checks a second.
ROUTE_CHECKS_PER_S = 2
#: The checks of such an instance.  A visitor's failed connection counts as a failed check, and brings the next one
#: forward.  HAProxy thus drops a dead instance by itself, and checks it often until it is back.
_SHARED_CHECKS = "check inter {}s fastinter 2s downinter 2s rise 1 fall 2 observe layer4 error-limit 1"
#: The defaults of a configuration file; without them, HAProxy 2.6 reuses no connection to a server added at runtime.
_POOL = "pool-max-conn -1 pool-purge-delay 5s"
#: The host name and path of a request, with a final slash so that only whole segments match.
_LOCATION = "req.hdr(host),field(1,:/),rtrim(.),lower,concat(,txn.path,/)"
_PROTOCOLS = {"": "", H2C: " proto h2", PROXY: " send-proxy-v2"}
_TCP_DEFAULTS = """\
defaults tcp
  mode tcp
  balance leastconn
  option allbackups
  retries 10
  option redispatch 1
  timeout connect 1500ms
  timeout check 1500ms
  timeout client 5m
  timeout server 5m
  timeout client-fin 30s"""


@dataclass(frozen=True, slots=True)
class Machine:
    """What the configuration needs to know of this machine."""

    http: Address
    https: Address
    user: str = ""  # that the workers run as; empty if HAProxy is not started by root
    has_ipv6: bool = False


@lru_cache(2 * ROUTES_MAX)
def backend_name(route: str) -> str:
    """The backend of a route; its name shows the host name in HAProxy's log."""
    return f"{ROUTE_PREFIX}{re.sub(r'[^a-z0-9.-]', '_', host_of(route))}:{short_digest(route.encode())}"


def server_name(server: Server) -> str:
    """The name changes with the address, so that a server is only ever added or removed."""
    traits = join_host_port(server.host, server.port) + server.protocol + ("+" if server.is_substitute else "")
    if server.is_backup:  # No command changes that.
        traits += " backup"
    return f"{server.instance}:{short_digest(traits.encode())}"


def substitutes(servers: Mapping[str, frozenset[Server]]) -> dict[str, frozenset[Server]]:
    """Return a substitute for each route's lost server, which is always its only one.

    A lost server is down until its next check.  A shared check may be minutes away, and no command brings it forward.
    """
    single = ((route, server) for route, some in servers.items() if len(some) == 1 for server in some)
    return {route: frozenset({server._replace(is_substitute=True)}) for route, server in single if server.is_lost}


def instance_of(name: str) -> str:
    """The instance in the name of a server."""
    return name.partition(":")[0]


def stream_key(backend: str, server: str) -> str:
    """The entry of a server in :data:`STREAMS`."""
    return f"{server}:{backend.rpartition(':')[2]}"


def note_draining(backend: str, server: str, is_draining: bool) -> str:
    """The command that makes sticky sessions leave a server, or stay again."""
    return f"{'add' if is_draining else 'del'} acl {_FLAGS} {stream_key(backend, server)}"


def _in_jail(machine: Machine, socket: str) -> str:
    return f"unix@{'' if machine.user else JAIL}/{socket}"


def certificate_name(host: str, pem: bytes) -> str:
    """The file of a host name's certificate; a renewed one has another."""
    return f"certificate-{short_digest(host.encode() + pem)}.pem"


def _definition(server: Server, sharing: int) -> str:
    interval_s = math.ceil(sharing / ROUTE_CHECKS_PER_S)
    checks = _SHARED_CHECKS.format(interval_s) if interval_s > _CHECK_S and not server.is_substitute else _CHECKS
    address = join_host_port(server.host, server.port)
    weight = f" weight {server.weight}" if server.weight != 1 else ""
    backup = " backup" if server.is_backup else ""
    return f"{server_name(server)} {address} {checks} {_POOL}{_PROTOCOLS[server.protocol]}{weight}{backup}"


def add_server(backend: str, server: Server, sharing: int = 1) -> str:
    """The commands that add a server, and use it.  ``sharing``: the number of servers that share its checks."""
    return f"add server {backend}/{_definition(server, sharing)}; {use_server(backend, server)}"


def use_server(backend: str, server: Server) -> str:
    """The commands that use a server at once, or a lost one after its next check: its idle connections may be dead.

    A TCP route reuses no connections, and has no waiting room.
    """
    name = f"{backend}/{server_name(server)}"
    doubts = ("state drain", "health down") if server.is_lost and not backend.startswith(STREAM_PREFIXES) else ()
    return "; ".join([f"enable health {name}", *(f"set server {name} {one}" for one in (*doubts, "state ready"))])


def add_certificate(name: str, host: str, pem: bytes) -> list[str]:
    """The commands that add a certificate, each for a connection of its own; an empty line ends a payload."""
    payload = "\n".join(line for line in pem.decode("ascii", "ignore").splitlines() if line.strip())
    return [
        f"new ssl cert {name}",
        f"set ssl cert {name} <<\n{payload}\n",
        f"commit ssl cert {name}",
        f"add ssl crt-list {CERTIFICATE_LIST} <<\n{_listed(name, host)}",
    ]


def _listed(name: str, host: str) -> str:
    """Some clients send the final dot of an absolute name."""
    return f"{name} {host} {host}.\n"


def certificate_list(hosts: Mapping[str, str]) -> str:
    """The list of certificates, given the host name of each file; the first serves all other names."""
    return "".join([f"{DEFAULT_CERTIFICATE} !*\n", *(_listed(name, host) for name, host in sorted(hosts.items()))])


def maps(layout: Layout) -> dict[str, str]:
    """The map files, which lead from the longest matching location to a backend."""
    routes = {route: has_tls for route, has_tls in layout.routes.items() if not is_stream(route)}
    named = set(map(host_of, routes))
    routes = {route: has_tls for route, has_tls in routes.items() if challenges.is_served(layout, route)}
    kept = {f"{host}/": UNROUTED for host in named if names_for(host)[1] in named}  # from a wildcard
    secure = kept | {f"{route}/": backend_name(route) for route in routes}
    plain = kept | {f"{route}/": "redirect" if has_tls else backend_name(route) for route, has_tls in routes.items()}
    if layout.thumbprint:
        answered = dict.fromkeys(challenges.own_locations(layout), "challenges")
        plain |= answered
        if listeners.has_proxies(layout.front):  # which may redirect the ACME server to HTTPS
            secure |= answered
    files = {HTTP_MAP: plain, HTTPS_MAP: secure, route_rules.PATHS_MAP: route_rules.paths(layout), _FLAGS: {}}
    files[passthrough.MAP] = passthrough.entries(layout, backend_name)
    files[waiting_room.PAUSES_MAP] = {}
    files[relay.MAP] = relay.entries(layout, backend_name)
    files[relay.WATCHING_MAP] = relay.watching_entries(layout, backend_name)
    return {response_times.MAP: response_times.MAP_TEXT} | {
        name: "".join(f"{location} {backend}\n" for location, backend in sorted(entries.items(), reverse=True))
        for name, entries in files.items()
    }


def scripts(machine: Machine) -> dict[str, str]:
    """The files with Lua's actions."""
    return {
        waiting_room.SCRIPT: waiting_room.script(),
        sign_on.SCRIPT: sign_on.script(_in_jail(machine, sign_on.SOCKET)),
    }


def identity(machine: Machine, layout: Layout) -> str:
    """A digest of all that only a reload can change; a worker shows it as its description."""
    fixed = (
        _fixed_part(machine, layout, "") + "".join(scripts(machine).values()) + _routes_part(machine, layout, {}, ())
    )
    mapped = [*sorted(layout.routes.items()), *sorted(layout.tokens.items())]
    return short_digest(repr((fixed, listeners.files(layout.front, False), mapped)).encode())


def configuration(
    machine: Machine,
    layout: Layout,
    servers: Mapping[str, Iterable[Server]],
    held: Collection[str] = (),
    shares_checks: bool = False,
) -> str:
    """The main file; ``servers``: with IP addresses, by backend.  ``held``: backends whose requests wait."""
    routes = _routes_part(machine, layout, servers, held, shares_checks)
    return f"{_fixed_part(machine, layout, identity(machine, layout))}\n{routes}"


def _routes_part(
    machine: Machine,
    layout: Layout,
    servers: Mapping[str, Iterable[Server]],
    held: Collection[str],
    shares_checks: bool = False,
) -> str:
    http = [*route_rules.shared_sections(layout), *(f"backend {name}" for name in sorted(enforcement.markers(layout)))]
    http += relay.sections(layout, _in_jail(machine, _SUCCESSOR_SOCKET))
    tcp = [_TCP_DEFAULTS]
    divided = route_rules.divided_hosts(layout)
    hold = f"server {HOLD} {_in_jail(machine, _WAITING_SOCKET)} id {HOLD_ID} pool-max-conn 0 backup"
    for route in sorted(layout.routes):
        backend = backend_name(route)
        options = layout.options.get(route, NO_OPTIONS)
        if port := tcp_port(route):
            tcp += [
                f"frontend {route}",
                _binds(machine, Address(machine.https.host, port)),
                *(f"  {rule}" for rule in listeners.connection_rules(layout.front)),
                f"  default_backend {backend}",
            ]
        if is_stream(route):
            lines = list(route_rules.tcp_rules(options))
        else:
            lines = list(route_rules.path_rules(layout, route)) if host_of(route) in divided else []
            login = backend_name(sign_on.login_name(options.auth)) if options.auth else ""
            lines += route_rules.http_rules(layout, route, login)
            lines.append(hold + _PROTOCOLS[options.protocol] + ("" if backend in held else " disabled"))
        (tcp if is_stream(route) else http).append(_backend(backend, lines, servers, shares_checks))
    for name in sorted({sign_on.login_name(options.auth) for options in layout.options.values() if options.auth}):
        http.append(_backend(backend_name(name), sign_on.backend_rules(), servers, shares_checks))
    if passthrough.is_used(layout):
        tcp.append(passthrough.sections(layout, _binds(machine, machine.https), _in_jail(machine, passthrough.SOCKET)))
    return "\n".join([*http, *tcp, ""])


def _backend(name: str, rules: list[str], servers: Mapping[str, Iterable[Server]], shares_checks: bool) -> str:
    listed = sorted(servers.get(name, ()))
    lines = [f"server {_definition(server, len(listed) if shares_checks else 1)}" for server in listed]
    return "\n  ".join([f"backend {name}", *rules, *lines])


def _binds(machine: Machine, address: Address, options: str = "") -> str:
    if address.host:
        places = [join_host_port(address.host, address.port)]
    else:
        places = [f"ipv4@:{address.port}", *([f"ipv6@:{address.port} v6only"] if machine.has_ipv6 else [])]
    return "\n".join(f"  bind {place} {options}".rstrip() for place in places)


def _locate(layout: Layout) -> str:
    """The rules that set the key for the maps: with the wildcard, if a host name has no route of its own."""
    rules = f"  http-request set-var(txn.path) path\n  http-request set-var(txn.location) {_LOCATION}"
    if any(route.startswith(WILDCARD) for route in layout.routes):
        wildcard = f"""'var(txn.location),regsub("^[a-z0-9_-]+[.]",{WILDCARD})'"""
        is_named = f"{{ var(txn.location),map_beg({HTTPS_MAP}) -m found }}"
        rules += f"\n  http-request set-var(txn.location) {wildcard} unless {is_named}"
    return rules


def _to_route(map_file: str, condition: str = "") -> str:
    return f"  use_backend %[var(txn.location),map_beg({map_file},{UNROUTED})]{condition and f' if {condition}'}"


def _by_scheme() -> str:
    return f"{_to_route(HTTPS_MAP, listeners.IS_SECURE)}\n{_to_route(HTTP_MAP)}"


def _frontend(scheme: str, binds: str, map_file: str, layout: Layout) -> str:
    front = layout.front
    misdirected = f"\n{passthrough.misdirected_rules()}" if scheme == "https" and passthrough.is_used(layout) else ""
    return f"""\
frontend {scheme}
{binds}
  option forwardfor
{listeners.visitor_rules(front, scheme)}
{request_log.rules()}
{passes.rules(ROUTE_PREFIX, STREAMS)}
{_locate(layout)}{misdirected}
{relay.rules(HTTP_MAP, HTTPS_MAP)}
{waiting_room.arrival_rules(f"var(txn.location),map_beg({HTTPS_MAP})", relay.WATCHING_MAP)}
  # req.hdr() would take the last value of a list, and the unit perhaps another, or what follows an @.
  use_backend several-hosts if {{ req.fhdr(host) -m sub , @ }}
{listeners.TO_ALIVE}
{relay.TO_RELAY}
  use_backend successor if {{ stopping }} {{ str(replaced) -m str -f {_FLAGS} }}
{listeners.TO_READY}
{_by_scheme() if listeners.has_proxies(front) else _to_route(map_file)}
  default_backend {UNROUTED}
"""


def _fixed_part(machine: Machine, layout: Layout, description: str) -> str:
    confinement = f"  user {machine.user}\n  group {machine.user}\n  chroot {JAIL}\n" if machine.user else ""
    owner = f" user {machine.user}" if machine.user else ""
    tls_options = f"ssl crt-list {CERTIFICATE_LIST} alpn h2,http/1.1"
    # The socket is always there, because a replaced worker may still have handshakes to hand over.
    tls = f"  bind unix@{JAIL}/{passthrough.SOCKET} mode 600{owner} accept-proxy {tls_options}"
    if not passthrough.is_used(layout):
        tls += f"\n{_binds(machine, machine.https, tls_options)}"
    return f"""\
# Written by Argosy; changes are overwritten.
global
  description {description}
{confinement}\
  # SO_REUSEPORT would share a port with another HAProxy without an error.
  noreuseport
  stats socket unix@{WORKER_SOCKET} mode 600 level admin
  hard-stop-after {OLD_WORKER_S_MAX}s
  mworker-max-reloads {OLD_WORKERS_MAX}
  ssl-default-bind-options ssl-min-ver TLSv1.2
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20
{listeners.TUNING}
.if feature(LUA)
.if version_atleast(3.2)
  tune.lua.bool-sample-conversion normal
.endif
  lua-load {waiting_room.SCRIPT}
  lua-load {sign_on.SCRIPT}
.endif

{request_log.SECTIONS}
defaults
  mode http
  # Otherwise the kernel holds each part of a streamed response for 200 ms.
  option http-no-delay
  balance roundrobin
  option idle-close-on-response
  # Bytes are counted while they flow, which tells a long upload from a request without an answer.
  option contstats
  # HAProxy 2.6.12 notices a disconnect of HTTP/1 only if the frontend inherits this.  Each route overrides it.
  option abortonclose
  # Only a request whose connection was not established is tried on another instance.
  # The attempts outlast the checks that find a server down, so that the last ones reach the waiting room.
  retries 10
  retry-on conn-failure
  option redispatch 1
  timeout connect 1500ms
  timeout check 1500ms
  timeout http-request 30s
  timeout http-keep-alive 75s
  timeout client 5m
  timeout server {route_rules.RESPONSE_S}s
  timeout client-fin 30s
  timeout tunnel 1h
  http-error status 502 content-type text/plain string "502 Bad Gateway: the instance sent no valid response\\n"
  http-error status 503 {_NO_INSTANCE}
  http-error status 504 content-type text/plain string "504 Gateway Timeout: the instance did not respond in time\\n"

{_frontend("http", _binds(machine, machine.http), HTTP_MAP, layout)}
{_frontend("https", tls, HTTPS_MAP, layout)}
{_second_passes(machine, layout, owner)}
{sign_on.frontend(f"unix@{JAIL}/{sign_on.SOCKET} mode 600{owner}")}
backend {STREAMS}
  stick-table type string len 64 size 1m expire 1h store gpc0,conn_cur

{response_times.SECTION}

{waiting_room.CLIENTS_SECTION}

{_own_answers(machine, layout)}"""


def _second_passes(machine: Machine, layout: Layout, owner: str) -> str:
    """Return the sections for requests that enter HAProxy again.  ``owner`` is an option of their sockets."""
    return f"""\
# The servers of a replaced worker cannot be changed, so it passes its last requests to the current worker.
backend successor
  no option abortonclose
  # That worker enforces the route's own times.
  timeout server {SECONDS_MAX + waiting_room.LONGEST_WAIT_S}s
  server current {_in_jail(machine, _SUCCESSOR_SOCKET)}

# Relayed requests arrive here too.  None reuses a connection to its instance, so none may leave an idle one behind.
frontend predecessors
  bind unix@{JAIL}/{_SUCCESSOR_SOCKET} mode 600{owner}
  option http-server-close
{request_log.rules("%[var(txn.log_client)]")}
  http-request set-var(txn.log_client) req.hdr_ip(x-forwarded-for)
{passes.rules(ROUTE_PREFIX, STREAMS)}
{_locate(layout)}
  use_backend successor if {{ stopping }} {{ str(replaced) -m str -f {_FLAGS} }}
{listeners.TO_READY}
{_by_scheme()}
  default_backend {UNROUTED}

frontend waiting-room
  bind unix@{JAIL}/{_WAITING_SOCKET} mode 600{owner}
  timeout client {waiting_room.LONGEST_WAIT_S}s
{passes.rules(ROUTE_PREFIX, STREAMS, is_room=True)}
{route_rules.RESTORE_PREFIX}
{_locate(layout)}
  http-request set-var(txn.backend) var(txn.location),map_beg({HTTPS_MAP},{UNROUTED})
  http-request set-header {waiting_room.HEADER} %[date] unless {{ req.fhdr({waiting_room.HEADER}) -m found }}
.if feature(LUA)
  http-request lua.await_server
  http-response lua.note_answer if {{ var(txn.release) -m found }}
.endif
  http-request return status {request_log.ABANDONED} if {{ var(txn.abandoned) -m found }}
  http-request return status 503 {_NO_INSTANCE} hdr {passes.REFUSED_HEADER} 1 unless {{ var(txn.proceed) -m found }}
  use_backend successor if {{ stopping }} {{ str(replaced) -m str -f {_FLAGS} }}
  use_backend %[var(txn.backend)]
"""


def _own_answers(machine: Machine, layout: Layout) -> str:
    redirect_port = "" if machine.https.port == HTTPS_PORT else f":{machine.https.port}"
    thumbprint = re.sub(r"[^A-Za-z0-9_-]", "", layout.thumbprint)
    return f"""\
backend {UNROUTED}
  http-request return status 404 content-type text/plain string "404 Not Found: no route for this host name and path\\n"

{listeners.READY_BACKEND}
backend several-hosts
  http-request deny deny_status 400

backend redirect
  http-request redirect code 308 location https://%[req.hdr(host),field(1,:/)]%[pathq] if {listeners.IS_PROXIED}
  http-request redirect code 308 location https://%[req.hdr(host),field(1,:/)]{redirect_port}%[pathq]

backend challenges
  acl is_token path_reg {challenges.TOKEN_PATH}
  http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].{thumbprint}" if is_token
  http-request return status 404 content-type text/plain string "404 Not Found: not a token of ACME\\n"
"""
