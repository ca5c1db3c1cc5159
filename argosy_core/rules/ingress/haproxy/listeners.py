"""The parts of HAProxy's configuration that face clients and balancers, whatever the route.

The PROXY protocol is never detected automatically, or a visitor could send its header through a balancer that sends
none.
"""

from __future__ import annotations

from ..front import Front

#: The health path for balancers, and its backend.
READY_PATH = "/.well-known/argosy/ready"
READY = "ready"
#: The path that answers for as long as HAProxy serves, also before a planned stop.
ALIVE_PATH = "/.well-known/argosy/alive"
#: An ACL file that has the word :data:`LEAVING` while the health path fails.
NOTICE_FILE = "notice.acl"
LEAVING = "leaving"
#: The most trusted proxies that a request is traced back through.
HOPS_MAX = 4
#: The bytes of an upload that a client of HTTP/2 may send in each round trip.
WINDOW_BYTES = 2 << 20
_TRUSTED_FILE = "trusted-proxies.acl"
_PROXY_PROTOCOL_FILE = "proxy-protocol.acl"
#: Headers that a client could forge.  CGI and WSGI read an underscore as a hyphen, PHP a dot too, and
#: some servers any other punctuation.
_CLIENT_HEADERS = "'^(x[^a-z0-9]forwarded[^a-z0-9]|x[^a-z0-9]real[^a-z0-9]ip$|forwarded$)'"
#: Conditions: a proxy has named the scheme that the visitor used, and that scheme is HTTPS.
IS_PROXIED = "{ var(txn.scheme) -m found }"
IS_SECURE = "{ req.hdr(x-forwarded-proto) -m str https }"

TUNING = f"""\
  # A buffer holds 32 KiB of headers, their index, and those that are added.
  tune.bufsize 49152
  tune.maxrewrite 8192
  tune.http.maxhdr 256
  tune.h2.initial-window-size {WINDOW_BYTES}"""

TO_READY = f"  use_backend {READY} if {{ path {READY_PATH} }}"
_UNCACHED = "hdr cache-control no-store content-type text/plain string"
READY_BACKEND = f"""\
backend {READY}
  acl is_leaving stopping
  acl is_leaving str({LEAVING}) -m str -f {NOTICE_FILE}
  http-request set-log-level silent
  http-request return status 503 {_UNCACHED} "stopping\\n" if is_leaving
  http-request return status 200 {_UNCACHED} "ready\\n"

backend alive
  http-request set-log-level silent
  http-request return status 200 {_UNCACHED} "alive\\n"
"""
TO_ALIVE = f"  use_backend alive if {{ path {ALIVE_PATH} }}"


def files(front: Front, is_leaving: bool) -> dict[str, str]:
    """The ACL files."""
    patterns = {
        _TRUSTED_FILE: front.trusted_proxies,
        _PROXY_PROTOCOL_FILE: front.proxy_protocol,
        NOTICE_FILE: (LEAVING,) if is_leaving else (),
    }
    return {name: "".join(f"{line}\n" for line in lines) for name, lines in patterns.items()}


def set_leaving(is_leaving: bool) -> str:
    """The command that makes the health path fail, or pass again."""
    return f"add acl {NOTICE_FILE} {LEAVING}" if is_leaving else f"clear acl {NOTICE_FILE}"


def has_proxies(front: Front) -> bool:
    """Whether the scheme of a visitor may differ from that of the listener."""
    return bool(front.trusted_proxies or front.proxy_protocol)


def connection_rules(front: Front) -> list[str]:
    """The rules of every public port, which read a balancer's PROXY header."""
    rule = f"tcp-request connection expect-proxy layer4 if {{ src -f {_PROXY_PROTOCOL_FILE} }}"
    return [rule] if front.proxy_protocol else []


def visitor_rules(front: Front, scheme: str) -> str:
    """After these rules ``src`` is the visitor's address, and X-Forwarded-Proto has the visitor's scheme."""
    rules = connection_rules(front)
    if front.proxy_protocol:
        rules.append("http-request set-var(txn.scheme) str(https) if { fc_rcvd_proxy } { dst_port 443 }")
    if front.trusted_proxies:
        rules += _from_trusted_headers()
    rules += [
        f"http-request del-header {_CLIENT_HEADERS} -m reg",
        f"http-request add-header x-forwarded-proto {f'%[var(txn.scheme,{scheme})]' if has_proxies(front) else scheme}",
        "http-request add-header x-forwarded-host %[req.hdr(host)]",
        "http-request add-header x-real-ip %[src]",
    ]
    return "\n".join(f"  {rule}" for rule in rules)


def _from_trusted_headers() -> list[str]:
    """Each proxy appends its client's address: the last one that is not trusted is the visitor, who wrote the rest."""
    named = "req.hdr(x-forwarded-proto),lower"
    rules = [
        f"acl is_trusted src -f {_TRUSTED_FILE}",
        f"http-request set-var(txn.scheme) {named} if is_trusted {{ {named} -m str http https }}",
    ]
    condition = "is_trusted"
    for hop in range(1, HOPS_MAX + 1):
        address = f"req.hdr_ip(x-forwarded-for,-{hop})"
        is_illegible = f"{{ req.hdr(x-forwarded-for,-{hop}) -m found }} !{{ {address} -m found }}"
        # Not the proxy's own address, which allow= may include.
        rules.append(f"http-request set-src ipv4(0.0.0.0) if {condition} {is_illegible}")
        condition += f" {{ {address} -m found }}"
        rules.append(f"http-request set-src {address} if {condition}")
    return rules
