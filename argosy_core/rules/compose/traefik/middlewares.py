"""The options of a route that stand for a router's middlewares."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_network

from ...unitfile.ingress.passwords import users_in
from .labels import Labels, Untranslatable, below, expect_only, is_true, items, local

#: The most middlewares of a router, with those of its chains.
MIDDLEWARES_MAX = 50
_SWITCHED_HEADERS = {
    "framedeny": ("x-frame-options", "DENY"),
    "contenttypenosniff": ("x-content-type-options", "nosniff"),
    "browserxssfilter": ("x-xss-protection", "1; mode=block"),
}
_HEADERS = {
    "customframeoptionsvalue": "x-frame-options",
    "contentsecuritypolicy": "content-security-policy",
    "referrerpolicy": "referrer-policy",
    "permissionspolicy": "permissions-policy",
}
_HSTS = {"stsincludesubdomains": "; includeSubDomains", "stspreload": "; preload"}
#: The keys that are understood, by the kind of a middleware.
_KEYS = {
    "basicauth": "users realm",
    "chain": "middlewares",
    "compress": "*",  # it protects nothing, and is left out
    # Traefik's entry points remove the forwarded headers of untrusted clients, as the ingress always does. The ingress
    # also limits the login service's answer, and passes its cookies on.
    "forwardauth": "address authresponseheaders trustforwardheader maxresponsebodysize addauthcookiestoresponse",
    "headers": " ".join([*_SWITCHED_HEADERS, *_HEADERS, *_HSTS, "stsseconds forcestsheader customresponseheaders.*"]),
    "ipallowlist": "sourcerange",
    "ratelimit": "average burst period",
    "redirectscheme": "scheme permanent port",
    "stripprefix": "prefixes forceslash",
}
_REPEATABLE = ("chain", "compress", "headers", "redirectscheme")


@dataclass(slots=True)
class Effects:
    """What the middlewares of a router do together."""

    options: list[str] = field(default_factory=list)
    headers: dict[str, str] = field(default_factory=dict)
    passwords: tuple[str, str] | None = None  # the name of the middleware, and its lines of htpasswd
    stripped: list[str] = field(default_factory=list)
    needs_https: bool = False
    login: str = ""  # the address that forwardauth asks


def effects(names: Iterable[str], defined: Mapping[str, Labels]) -> Effects:
    """Translate a router's middlewares; raises :class:`Untranslatable`."""
    found = Effects()
    pending = list(names)
    seen = list[str]()
    while pending:
        name = local(pending.pop(0))
        if not defined.get(name):
            raise Untranslatable(f"the middleware {name[:80]} is missing or ambiguous in this project's labels")
        written = " and ".join(sorted({key.partition(".")[0] for key in defined[name]}))
        kind = written.replace("ipwhitelist", "ipallowlist")
        keys = below(defined[name], written)
        if kind not in _KEYS:
            raise Untranslatable(f"the middleware {name} is {written[:80]}, which has no equivalent")
        if (kind in seen and kind not in _REPEATABLE) or len(seen) == MIDDLEWARES_MAX:
            raise Untranslatable(f"the middleware {name} ({kind}) repeats a type or exceeds the limit per route")
        seen.append(kind)
        expect_only(keys, _KEYS[kind], f"the middleware {name}")
        pending[:0] = items(keys.get("middlewares", ""))
        try:
            _apply(found, name, kind, keys)
        except ValueError as error:
            raise Untranslatable(f"the middleware {name}: {error}") from None
    return found


def _apply(found: Effects, name: str, kind: str, keys: Labels) -> None:
    if kind == "basicauth":
        lines = "".join(f"{user}\n" for user in items(keys.get("users", "")))
        users_in(lines.encode())
        found.passwords = name, lines
    elif kind == "forwardauth":
        if found.stripped or not keys.get("address"):
            raise ValueError("it is translated only with an address, and before any stripprefix")
        found.login = keys["address"]
        found.options += [f"auth-header={header}" for header in items(keys.get("authresponseheaders", ""))]
    elif kind == "headers":
        found.headers = _headers(keys) | found.headers  # a response passes the first middleware last
    elif kind == "ipallowlist":
        ranges = items(keys.get("sourcerange", "")) or [""]  # an empty list must not admit everybody
        found.options += [f"allow={ip_network(one, strict=False)}" for one in ranges]
    elif kind == "ratelimit" and keys.get("average", "0") != "0":
        found.options.append(_rate(keys))
    elif kind == "redirectscheme":
        if (keys.get("scheme"), keys.get("port", "443")) != ("https", "443"):
            raise ValueError("only a redirect to HTTPS on port 443 is translated")
        found.needs_https = True
    elif kind == "stripprefix":
        found.stripped = [prefix.rstrip("/") for prefix in items(keys.get("prefixes", ""))]


def _rate(keys: Labels) -> str:
    """The same average, over a time that is long enough for the burst."""
    average = int(keys["average"])
    period = re.fullmatch(r"([0-9]+)([smh]?)", keys.get("period", "1"))
    if period is None or average < 1:
        raise ValueError("only a positive average in whole seconds, minutes or hours is translated")
    times = max(1, (int(keys.get("burst", "1")) + average - 1) // average)
    return f"rate={average * times}/{int(period[1]) * times}{period[2] or 's'}"


def _headers(keys: Labels) -> dict[str, str]:
    headers = dict(header for key, header in _SWITCHED_HEADERS.items() if is_true(keys.get(key, "")))
    headers |= {header: keys[key] for key, header in _HEADERS.items() if keys.get(key)}
    if keys.get("stsseconds", "0") != "0":
        more = "".join(text for key, text in _HSTS.items() if is_true(keys.get(key, "")))
        headers["strict-transport-security"] = f"max-age={keys['stsseconds']}{more}"
    return headers | below(keys, "customresponseheaders")
