"""The options of a route beyond ``port=`` and ``tls=``: how they are written, and their stored form."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from ipaddress import ip_network

from kernel.util.host_port import PORT_MAX

from ...records import Record
from ..secrets import check_name
lazy from . import passwords

#: Options without a value, those that may be repeated, and all of them.
SWITCHES: tuple[str, ...] = (
    "hsts",
    "sticky",
    "strip-prefix",
    "abort-on-close",
    "fail-open",
    "preview",
    "preview-wildcard",
    "deliver-abandoned",
)
LISTS: tuple[str, ...] = ("allow", "header", "auth-header")
KEYS = (*SWITCHES, *LISTS, "password-secret", "protocol", "rate", "redirect", "timeout", "auth", "hold", "finish")
#: Those of a TCP route.
TCP_KEYS = ("allow", "protocol", "rate", "timeout")
#: The fields of :class:`RouteOptions` that keep visitors out.
PROTECTIONS = ("allow", "password_secret", "rate", "auth", "is_preview")
#: What a unit may speak: HTTP/2 without TLS, or on a TCP route the PROXY protocol.
H2C = "h2c"
PROXY = "proxy"
#: The most ranges and headers of a route, and the characters of all its headers.
RANGES_MAX = 100
HEADERS_MAX = 20
HEADER_CHARS_MAX = 2000
SECONDS_MAX = 24 * 3600
#: Seconds that a request waits for an instance: enough for the longest withdrawal, a container's stop, and a start.
#: A route's ``hold=`` replaces it.  It is also the time of health after which a crash is held for again.
HOLD_S = 45
#: The most seconds of ``hold=`` and of ``finish=``.  Browsers wait no longer for an answer.
PATIENCE_S_MAX = 300
#: The longest hold: ``hold=``, and a ``finish=`` each for the routes that need a service and for its own.
LONGEST_HOLD_S = 3 * PATIENCE_S_MAX
_HSTS = "strict-transport-security:max-age=31536000"
_SECONDS = {"s": 1, "m": 60, "min": 60, "h": 3600}
#: Headers on which the delivery of a response depends.
FRAMING = ("connection", "content-length", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade")
_HOST = r"[A-Za-z0-9][A-Za-z0-9.-]{0,252}"
_TARGET = re.compile(rf"{_HOST}|https?://{_HOST}(:[0-9]{{1,5}})?(/[A-Za-z0-9._~@:+=/-]{{0,200}})?")
#: The longest URL of a login service.
LOGIN_CHARS_MAX = 500
_LOGIN = re.compile(
    r"http://(?P<host>[A-Za-z0-9][A-Za-z0-9-]*(\.[A-Za-z0-9][A-Za-z0-9-]*)+)(:(?P<port>[1-9][0-9]{0,4}))?"
    r"(?P<path>/[A-Za-z0-9._~@:+=/?&%,;-]*)?"
)
#: Headers of requests that cannot carry an identity, because the ingress or the visitor's session needs them.
_NEEDED = re.compile(r"host|cookie|expect|forwarded|x-real-ip|x-forwarded-(for|host|prefix|proto|held-.*)")


class SignOn(Record, frozen=True, omit_defaults=True):
    """The login service that decides about each request of a route."""

    host: str
    port: int = 0  # 0: the default
    path: str = "/"  # with the query
    headers: tuple[str, ...] = ()  # those of its answer that the instance gets, in lower case

    @property
    def authority(self) -> str:
        """The host, with the port if the URL has one."""
        return f"{self.host}:{self.port}" if self.port else self.host

    @property
    def url(self) -> str:
        """The value of ``auth=``."""
        return f"http://{self.authority}{self.path}"


class RouteOptions(Record, frozen=True, omit_defaults=True):
    """What the ingress does with the requests of a route."""

    allow: tuple[str, ...] = ()  # ranges of addresses; empty: all
    password_secret: str = ""
    rate: tuple[int, int] | None = None  # so many requests of one address in so many seconds
    headers: tuple[tuple[str, str], ...] = ()  # of responses; an empty value removes one
    redirect: str = ""  # a host name or a URL
    is_sticky: bool = False
    strips_prefix: bool = False
    timeout_s: int = 0
    protocol: str = ""
    aborts_on_close: bool = False  # a client's disconnect is passed on to the instance
    fails_open: bool = False  # instances whose checks fail get the requests while there is no healthy one
    delivers_abandoned: bool = False  # a held request is forwarded even if its client has left
    auth: SignOn | None = None
    #: Its instances run a branch's code on production's data; see
    #: ``argosy_core/rules/ingress/haproxy/preview_rules.py``.
    is_preview: bool = False
    has_wildcard_certificate: bool = False  # the previews of a domain share it
    hold_s: int = 0  # for which requests wait for a service; 0: the default, as for the next one
    finish_s: int = 0  # for which requests in flight delay a stop

    @property
    def asks_for_login(self) -> bool:
        """Whether visitors must prove who they are."""
        return bool(self.password_secret or self.auth)

    @property
    def keeps_out(self) -> bool:
        """Whether it admits only some visitors.  A rate limit admits all."""
        return bool(self.allow) or self.asks_for_login

    @property
    def protections(self) -> dict[str, object]:
        """Those of :data:`PROTECTIONS` that are set, with their values."""
        return {field: value for field in PROTECTIONS if (value := getattr(self, field))}

    def summary(self) -> list[str]:
        """The options for a listing, without the values of headers."""
        values = [
            *(("allow", one) for one in self.allow),
            ("password-secret", self.password_secret.partition("@")[0]),
            ("auth", self.auth.url.partition("?")[0] if self.auth else ""),
            *(("auth-header", name) for name in (self.auth.headers if self.auth else ())),
            ("rate", "{}/{}s".format(*self.rate) if self.rate else ""),
            *(("header", name) for name, _ in self.headers),
            ("redirect", self.redirect),
            ("timeout", f"{self.timeout_s}s" if self.timeout_s else ""),
            ("hold", f"{self.hold_s}s" if self.hold_s else ""),
            ("finish", f"{self.finish_s}s" if self.finish_s else ""),
            ("protocol", self.protocol),
        ]
        switches = [
            ("sticky", self.is_sticky),
            ("strip-prefix", self.strips_prefix),
            ("abort-on-close", self.aborts_on_close),
            ("fail-open", self.fails_open),
            ("preview", self.is_preview),
            ("preview-wildcard", self.has_wildcard_certificate),
            ("deliver-abandoned", self.delivers_abandoned),
        ]
        return [f"{key}={value}" for key, value in values if value] + [key for key, is_on in switches if is_on]


NO_OPTIONS = RouteOptions()


def read(given: Mapping[str, Sequence[str]], is_tcp: bool) -> RouteOptions:
    """The options, from the values of each key; raises ``ValueError``."""
    one = {key: values[0] for key, values in given.items()}
    protocol = PROXY if is_tcp else H2C
    if one.get("protocol", protocol) != protocol:
        raise ValueError(
            f"protocol= is {H2C} for a route with a host name, and {PROXY} for a TCP port or TLS passthrough"
        )
    if "redirect" in one and not _TARGET.fullmatch(one["redirect"]):
        raise ValueError(f"redirect={one['redirect'][:80]!r} is neither a host name nor a URL without a query")
    if "abort-on-close" in one and "deliver-abandoned" in one:
        raise ValueError("abort-on-close drops the requests that deliver-abandoned would forward; remove one of them")
    if "preview-wildcard" in one and "preview" not in one:
        raise ValueError("preview-wildcard needs preview; 'argosy app previews' sets both")
    return RouteOptions(
        allow=_ranges(given.get("allow", ())),
        password_secret=_secret(one["password-secret"], "preview" in one) if "password-secret" in one else "",
        rate=_rate(one["rate"]) if "rate" in one else None,
        headers=_headers([*given.get("header", ()), *([_HSTS] if "hsts" in one else [])]),
        redirect=one.get("redirect", "").rstrip("/"),
        is_sticky="sticky" in one,
        strips_prefix="strip-prefix" in one,
        timeout_s=_seconds("timeout", one["timeout"]) if "timeout" in one else 0,
        protocol=one.get("protocol", ""),
        aborts_on_close="abort-on-close" in one,
        fails_open="fail-open" in one,
        is_preview="preview" in one,
        has_wildcard_certificate="preview-wildcard" in one,
        delivers_abandoned="deliver-abandoned" in one,
        auth=_sign_on(one.get("auth"), given.get("auth-header", ())),
        hold_s=_patience("hold", one["hold"]) if "hold" in one else 0,
        finish_s=_patience("finish", one["finish"]) if "finish" in one else 0,
    )


def _sign_on(url: str | None, headers: Sequence[str]) -> SignOn | None:
    if url is None:
        if headers:
            raise ValueError("auth-header= passes on a header of the login service, so the route needs auth=URL too")
        return None
    found = _LOGIN.fullmatch(url) if len(url) <= LOGIN_CHARS_MAX else None
    if found is None or int(found["port"] or 0) > PORT_MAX:
        raise ValueError(
            f"auth={url[:80]!r} is not a URL like http://SERVICE.APPLICATION.internal:4180/PATH, with plain HTTP, "
            f"a full host name and at most {LOGIN_CHARS_MAX} characters"
        )
    if len(headers) > HEADERS_MAX:
        raise ValueError(f"a route has auth-header= at most {HEADERS_MAX} times")
    names = tuple(sorted(set(map(_identity_header, headers))))
    return SignOn(found["host"].lower(), int(found["port"] or 0), found["path"] or "/", names)


def _identity_header(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z][A-Za-z0-9_-]{0,99}", text):
        raise ValueError(f"auth-header={text[:80]!r} is not the name of a header, like X-Auth-Request-Email")
    plain = text.lower().replace("_", "-")
    if plain in FRAMING or _NEEDED.fullmatch(plain):
        raise ValueError(f"auth-header={text}: the request needs its own header of that name; choose another")
    return text.lower()


def _secret(text: str, is_preview: bool) -> str:
    """Only the route of a preview names several secrets."""
    return passwords.joined(map(check_name, passwords.secrets_in(text))) if is_preview else check_name(text)


def _ranges(texts: Sequence[str]) -> tuple[str, ...]:
    if len(texts) > RANGES_MAX:
        raise ValueError(f"a route has allow= at most {RANGES_MAX} times")
    return tuple(sorted(set(map(_range, texts))))


def _range(text: str) -> str:
    if not re.fullmatch(r"[0-9A-Fa-f:./]{1,50}", text):  # Python accepts any text as the zone of an IPv6 address
        raise ValueError(f"allow={text[:80]!r} is not an address, or a range like 192.0.2.0/24")
    try:
        return str(ip_network(text))
    except ValueError as error:
        raise ValueError(f"allow={error}; write an address, or a range like 192.0.2.0/24") from None


def _seconds(key: str, text: str, most: int = SECONDS_MAX, accepted: str = "1s to 24h, like 90s or 10min") -> int:
    found = re.fullmatch(r"([0-9]{1,5})(s|m|min|h)", text)
    if found is None or not 0 < (seconds := int(found[1]) * _SECONDS[found[2]]) <= most:
        raise ValueError(f"{key}=: {text[:80]!r} is not a time from {accepted}")
    return seconds


def _patience(key: str, text: str) -> int:
    return _seconds(key, text, PATIENCE_S_MAX, f"1s to {PATIENCE_S_MAX // 60}min, like 90s or 2min")


def _rate(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"([1-9][0-9]{0,5})/([0-9]*)(.+)", text)
    if found is None:
        raise ValueError(f"rate={text[:80]!r} is not COUNT/TIME, like 20/s or 100/5min, with a count below a million")
    return int(found[1]), _seconds("rate", (found[2] or "1") + found[3])


def _headers(texts: Sequence[str]) -> tuple[tuple[str, str], ...]:
    if len(texts) > HEADERS_MAX or sum(map(len, texts)) > HEADER_CHARS_MAX:
        raise ValueError(f"a route has at most {HEADERS_MAX} headers, with {HEADER_CHARS_MAX} characters in all")
    headers: dict[str, str] = {}
    for text in texts:
        found = re.fullmatch(r"([A-Za-z][A-Za-z0-9_-]{0,99}):([ -~]*)", text)
        if found is None:
            raise ValueError(f"header={text[:80]!r} is not NAME:VALUE in printable ASCII")
        name = found[1].lower()
        if name in FRAMING or name in headers:
            raise ValueError(f"the header {name} {'is given twice' if name in headers else 'is set by the ingress'}")
        headers[name] = found[2].strip()
    return tuple(sorted(headers.items()))
