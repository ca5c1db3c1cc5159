"""The lines of HAProxy's configuration for the options of routes.

A held request passes its backend again, perhaps in a later worker, so every rule can be applied twice.  Users' text is
written only through :func:`literal`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator

from ...unitfile.ingress.route_options import NO_OPTIONS, RouteOptions, SignOn
from ...unitfile.ingress.routes import host_of, is_for_challenges
from ..challenges import TOKEN_PATH
from ..maintenance_page import DEFAULT_HTML, MaintenancePage
from ..proxy import Layout, short_digest
from . import preview_rules, waiting_room
from .refusals import REFUSALS
from .sign_on import cookie_rules

#: Leads from the plain spelling of a location to its route, for host names whose routes differ in their protection.
PATHS_MAP = "paths.map"
#: An ACL file, which also lists the draining servers by ``haproxy.stream_key``.
FLAGS = "flags.acl"
#: The addresses that each rate limit remembers, and the wrong passwords that one address may send in a minute.
VISITORS_MAX = 100_000
WRONG_PASSWORDS_MAX = 20
#: Seconds of silence on a WebSocket or a TCP connection, unless a route says otherwise.
TUNNEL_S = 3600
#: Seconds of silence from an instance during a request, unless a route says otherwise.
RESPONSE_S = 300
_PREFIX = "x-forwarded-prefix"
#: A request of a browser for a page.  Other clients may not follow a redirect.
_IS_FOR_PAGE = "METH_GET { req.hdr(accept) -i -m beg text/html }"
_CREDENTIALS = "authorization"
#: For the waiting room, which finds the route of a request by its whole path.
RESTORE_PREFIX = f"""\
  http-request set-path %[req.fhdr({_PREFIX})]%[path] if {{ req.fhdr({_PREFIX}) -m found }}
  http-request del-header {_PREFIX}"""
#: One subscriber has a whole /64.
_SUBSCRIBER = "ipmask(32,64)"
_VISITOR = f"var(txn.visitor),{_SUBSCRIBER}"
#: The path as the most lenient server reads it: decoded, without parameters and repeated slashes, in any case.
_PLAIN_PATH = r"""'path,url_dec,regsub("\x5c",/,g),regsub("[;?#][^/]*",,g),regsub(/+,/,g),lower'"""


def literal(text: str) -> str:
    """One word of the configuration that stands for exactly this text."""
    return re.sub(rb"[^A-Za-z0-9_./:=-]", lambda found: b"\\x%02x" % found[0][0], text.encode()).decode()


def _format(text: str) -> str:
    """Likewise, where HAProxy would replace ``%[...]``."""
    return literal(text.replace("%", "%%"))


def _refuse(reason: str, condition: str, header: str = "") -> Iterator[str]:
    answer = REFUSALS[reason].answer() + (header and f" hdr {header}")
    yield f"http-request set-var(txn.reason) str({reason}) if {condition}"
    yield f"http-request return {answer} if {{ var(txn.reason) -m found }}"


def _userlist(secret: str) -> str:
    return f"users-{short_digest(secret.encode())}"


def shared_sections(layout: Layout) -> Iterator[str]:
    """The users and tables of all routes with passwords."""
    for secret, users in sorted(layout.users.items()):
        yield f"userlist {_userlist(secret)}"
        yield from (f"  user {literal(user)} password {literal(hashed)}" for user, hashed in users)
    if layout.users:
        yield f"backend right-passwords\n  stick-table type binary len 32 size {VISITORS_MAX} expire 10m"
        yield f"backend wrong-passwords\n  stick-table type ipv6 size {VISITORS_MAX} expire 2m store http_req_rate(1m)"


def divided_hosts(layout: Layout) -> set[str]:
    """The host names that have a protected route, and another one."""
    counts = Counter(map(host_of, layout.routes))
    hosts = (host_of(route) for route, options in layout.options.items() if options.protections)
    return {host for host in hosts if counts[host] > 1}


def paths(layout: Layout) -> dict[str, str]:
    """The entries of :data:`PATHS_MAP`; of routes that differ only in case, a protected one prevails."""
    hosts = divided_hosts(layout)
    zones = sorted((_zone(layout, route), route) for route in layout.routes if host_of(route) in hosts)
    return {f"{route.lower()}/": zone for zone, route in zones}


def _zone(layout: Layout, route: str) -> str:
    is_protected = layout.options.get(route, NO_OPTIONS).protections
    return f"protected:{route}" if is_protected else f"open:{route.lower()}"


def path_rules(layout: Layout, route: str) -> Iterator[str]:
    """Refuse a path that the unit may take for that of another route, such as ``//admin`` or ``/a/../%61dmin``."""
    location = f"str({literal(host_of(route))}),concat(,txn.plain,/)"
    yield f"http-request set-var(txn.plain) {_PLAIN_PATH}"
    yield f"acl is_own_path {location},map_beg({PATHS_MAP}) -m str {literal(_zone(layout, route))}"
    yield "acl is_ambiguous var(txn.plain),concat(/) -m sub /./ /../"
    yield r"acl is_ambiguous path -i -m reg '%00|/[^/;]*+;[^/]*(%2f|%5c|\x5c)'"
    yield from _refuse("path", "is_ambiguous || !is_own_path || !{ var(txn.plain) -m beg / }")


def http_rules(layout: Layout, route: str, login: str = "") -> Iterator[str]:
    """The lines of a route's backend.  ``login``: the backend of its login service, if it has one."""
    options = layout.options.get(route, NO_OPTIONS)
    if is_for_challenges(route):
        yield from _only_challenges()
    if options.protections:
        yield from _protections(layout, route, options)
    yield from _sign_on(options.auth, login, layout.identities.get(route, ()))
    for name, value in options.headers:
        action = f"set-header {literal(name)} {_format(value)}" if value else f"del-header {literal(name)}"
        yield f"http-after-response {action}"
    if options.is_preview:
        yield from preview_rules.response_rules(route)
    if options.auth is not None:
        yield from cookie_rules()
    if (page := layout.maintenance.get(route)) is not None and not is_for_challenges(route):
        yield from _maintenance(page)
    if options.strips_prefix:
        prefix = route.removeprefix(host_of(route))
        if not options.redirect:  # Without the slash, a page's relative links would leave the route.
            location = f"{_format(prefix)}/%[pathq,bytes({len(prefix)})]"
            yield f"http-request redirect code 307 location {location} if {_IS_FOR_PAGE} {{ path_len {len(prefix)} }}"
        yield f"http-request set-header {_PREFIX} {_format(prefix)}"
        yield rf"http-request replace-path '^.{{{len(prefix)}}}/*(.*)' '/\1'"
    if options.redirect:
        target = _format(options.redirect)
        if "://" not in options.redirect:
            target = f"""%[req.hdr(x-forwarded-proto)]://{target}'%[req.hdr(host),regsub("^[^:]*",)]'"""
        yield f"http-request redirect code 308 location {target}%[pathq]"
    if options.is_sticky:
        yield f"http-request set-var(txn.server) req.cook({_cookie(route)})"
    timeout_s = options.timeout_s or (RESPONSE_S if options.hold_s or options.finish_s else 0)
    yield from waiting_room.pause_rules(timeout_s)  # The first use-server that applies wins.
    if options.is_sticky:
        yield from _stickiness(route, layout.routes[route])
    yield abort_option(options.aborts_on_close)
    if options.timeout_s:
        yield f"timeout server {options.timeout_s}s"
        yield f"timeout tunnel {max(options.timeout_s, TUNNEL_S)}s"


def abort_option(is_on: bool) -> str:
    """Return the line that says whether a client's disconnect ends its request."""
    return "option abortonclose" if is_on else "no option abortonclose"


def _only_challenges() -> Iterator[str]:
    """The same port may serve a protected route, so a stranger chooses nothing but the token."""
    yield "acl has_body req.hdr_val(content-length) gt 0"
    yield "acl has_body req.hdr(transfer-encoding) -m found"
    yield from _refuse("challenge", f"!{{ method GET }} || !{{ pathq -m reg {TOKEN_PATH} }} || has_body")
    yield "http-request del-header '^(?!host$|x-real-ip$|x-forwarded-)' -m reg"


def _maintenance(page: MaintenancePage) -> Iterator[str]:
    status = REFUSALS["maintenance"].status
    headers = f"hdr retry-after {page.retry_after_s} hdr cache-control no-store"
    body = f"content-type {literal('text/html; charset=utf-8')} string {literal(page.html or DEFAULT_HTML)}"
    yield "http-request set-var(txn.reason) str(maintenance)"
    yield f"http-request return status {status} {body} {headers} if {{ var(txn.reason) -m found }}"


def tcp_rules(options: RouteOptions) -> Iterator[str]:
    """The lines of a TCP route's backend."""
    yield f"timeout tunnel {options.timeout_s or TUNNEL_S}s"
    if options.allow:
        yield from (f"acl is_allowed src {literal(one)}" for one in options.allow)
        yield "tcp-request content reject unless is_allowed"
    if options.rate:
        yield from _counter(*options.rate)
        yield f"tcp-request content track-sc1 src,{_SUBSCRIBER}"
        yield "tcp-request content reject if is_too_fast"
        yield "tcp-request content sc-inc-gpc0(1)"


def _counter(count: int, seconds: int) -> Iterator[str]:
    yield f"stick-table type ipv6 size {VISITORS_MAX} expire {2 * seconds}s store gpc0,gpc0_rate({seconds}s)"
    yield f"acl is_too_fast sc_gpc0_rate(1) ge {count}"


def _protections(layout: Layout, route: str, options: RouteOptions) -> Iterator[str]:
    yield "acl is_passed_on fe_name -m str predecessors waiting-room"
    yield "http-request set-var(txn.visitor) src unless is_passed_on"
    yield "http-request set-var(txn.visitor) req.hdr_ip(x-forwarded-for,-1) if is_passed_on"
    if options.allow:
        yield from (f"acl is_allowed var(txn.visitor) -m ip {literal(one)}" for one in options.allow)
        yield from _refuse("address", "!is_allowed")
    if options.rate:
        yield from _counter(*options.rate)
        yield f"http-request track-sc1 {_VISITOR} unless {{ req.fhdr({waiting_room.HEADER}) -m found }}"
        yield from _refuse("rate", "is_too_fast", f"retry-after {options.rate[1]}")
        yield "http-request sc-inc-gpc0(1)"
    if options.password_secret in layout.users:
        login = _login(route, _userlist(options.password_secret))
        yield from preview_rules.hiding_password(route, login) if options.is_preview else login
    elif options.password_secret:
        yield from _refuse("secret", "TRUE")


def _sign_on(auth: SignOn | None, login: str, guarded: Collection[str]) -> Iterator[str]:
    """Remove a visitor's own claims to an identity, and ask the login service, which gets its credentials."""
    passed_on = auth.headers if auth else ()
    for name in sorted({*guarded, *passed_on}):
        if not (auth and name == _CREDENTIALS):
            spellings = re.sub("[_-]", "[^a-z0-9]", name)  # See ``listeners.py`` for what servers take as the same.
            yield f"http-request del-header '^{spellings}$' -m reg"
    if auth is None:
        return
    yield ".if feature(LUA)"
    yield f"http-request lua.ask_login {login} {literal(auth.url)} {literal(','.join(passed_on) or ',')}"
    yield ".endif"
    yield from _refuse("login", "!{ var(txn.is_admitted) -m found }")
    if _CREDENTIALS in guarded and _CREDENTIALS not in passed_on:
        yield f"http-request del-header {_CREDENTIALS}"


def _login(route: str, users: str) -> Iterator[str]:
    """Hashes are slow, so right passwords are remembered until the next reload, and wrong ones are limited.

    They are remembered for each address: one that is over the limit could otherwise go on guessing those in use.
    """
    digest = f"req.fhdr(authorization,1),concat(:{users}:,txn.visitor),sha2(256)"
    yield "acl has_password req.fhdr(authorization) -m found"
    yield "acl is_user var(txn.is_user) -m found"
    yield f"acl is_guessing {_VISITOR},table_http_req_rate(wrong-passwords) ge {WRONG_PASSWORDS_MAX}"
    yield f"http-request set-var(txn.is_user) bool(1) if {{ {digest},in_table(right-passwords) }}"
    yield from _refuse("guesses", "!is_user has_password is_guessing", "retry-after 60")
    yield f"http-request set-var(txn.is_user) bool(1) if !is_user {{ http_auth({users}) }}"
    yield f"http-request track-sc2 {digest} table right-passwords if is_user"
    yield f"http-request track-sc2 {_VISITOR} table wrong-passwords if !is_user has_password"
    challenge = _format(f'Basic realm="{route}", charset="UTF-8"')
    yield from _refuse("password", "!is_user", f"www-authenticate {challenge}")


def _cookie(route: str) -> str:
    return f"argosy-{short_digest(route.encode())[:8]}"


def _stickiness(route: str, has_tls: bool) -> Iterator[str]:
    """The cookie names a server, alike on all machines.  HAProxy's own cookies would keep a draining one in use."""
    digest = short_digest(route.encode())
    cookie = _cookie(route)
    attributes = "Path=/; HttpOnly; SameSite=Lax"
    if has_tls:
        attributes += "; Secure"
    yield f"acl is_draining var(txn.server),concat(:{digest}) -m str -f {FLAGS}"
    yield "use-server %[var(txn.server)] if { var(txn.server) -m sub : } !is_draining"
    is_new = "{ srv_name -m sub : } !{ srv_name,strcmp(txn.server) eq 0 }"
    yield f'http-response add-header set-cookie "{cookie}=%[srv_name]; {attributes}" if {is_new}'
