"""``Route=HOST[/PATH]``, ``tcp:PORT`` or ``tls:HOST``, each with ``[,OPTION...]``: what the ingress sends to a unit.

Host names and paths are limited to characters that have no meaning in HAProxy's files and commands.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import StrEnum
from typing import NamedTuple

from kernel.util.host_port import PORT_MAX

from ..since import since
from . import route_options
from .route_options import NO_OPTIONS, RouteOptions

#: The most routes of one unit, and of a cluster.
UNIT_ROUTES_MAX = 100
ROUTES_MAX = 20_000
#: The longest host name (RFC 1035, 2.3.4) and path.
HOST_CHARS_MAX = 253
PATH_CHARS_MAX = 200
#: Where an ACME server asks for the answer to an HTTP-01 challenge (RFC 8555, 8.3).
CHALLENGES = "/.well-known/acme-challenge"
#: What the names of TCP routes begin with, and those that stand for any one label.
TCP = "tcp:"
WILDCARD = "*."
#: What the name of a route begins with whose TLS connections are passed through to the unit.
TLS = "tls:"
#: The port of a route that only keeps its requests from a shorter one.  Nothing is expected to listen there.
DISCARD_PORT = 9
#: The options that are read here.  The empty name stands for the location.
NAMES = (since("0.12.0", "", lambda location: CHALLENGES in location), "port", "tls")
_HTTPS_PORT = "443"
_FORM = "HOST[/PATH][,OPTION...]"
#: A comma in the value of an option is doubled.
_OPTION = re.compile(r",((?:[^,]|,,)*)")
_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
_SEGMENT = re.compile(r"[A-Za-z0-9._~@:+=-]+")
_PORT_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,63}")
#: The most characters of a bad value that a message repeats.
_SHOWN_CHARS_MAX = 80


class Tls(StrEnum):
    """Where the certificate of a route comes from, unless the operator has added one for its host name."""

    DEFAULT = ""  # ACME if the ingress has a directory URL, else internal
    ACME = "acme"
    INTERNAL = "internal"
    NONE = "none"


class Route(NamedTuple):
    """One route of a unit."""

    host: str  # in lower case; also ``*.example.com``, ``tcp:2222`` or ``tls:example.com``
    path: str = ""  # begins with a slash and does not end with one; empty for the whole host
    port: str = ""  # a name or a number; empty: the unit's first
    tls: Tls = Tls.DEFAULT
    options: RouteOptions = NO_OPTIONS

    @property
    def name(self) -> str:
        """What identifies the route in the cluster: ``shop.example.com/api``."""
        return self.host + self.path

    @property
    def is_extended(self) -> bool:
        """Whether it has a feature that routes lacked before 0.4.0."""
        return self.options != NO_OPTIONS or self.host.startswith((TCP, TLS, WILDCARD))


def host_of(name: str) -> str:
    """The host name in the name of a route."""
    return name.partition("/")[0]


def tcp_port(name: str) -> int:
    """The port in the name of a TCP route; 0 for any other."""
    return int(name.removeprefix(TCP)) if name.startswith(TCP) else 0


def is_stream(name: str) -> bool:
    """Whether the ingress forwards the connections of a route without reading requests."""
    return name.startswith((TCP, TLS))


def is_for_challenges(name: str) -> bool:
    """Whether a route gets the ACME challenges of its host name that the cluster has not ordered."""
    return name == host_of(name) + CHALLENGES


def joined(words: Iterable[str]) -> str:
    """The text of a route, from its location and its options."""
    return ",".join(word.replace(",", ",,") for word in words)


def parts_of(text: str) -> list[tuple[str, str]]:
    """The location of a route under the empty name, then the name and value of each option.  Nothing is checked."""
    return [("", text.partition(",")[0]), *(word.partition("=")[::2] for word in _words(text))]


def _words(text: str) -> list[str]:
    return [word.replace(",,", ",") for word in _OPTION.findall(text)]


def parse(text: str) -> Route:
    """Read one route; raises ``ValueError``."""
    location = text.partition(",")[0]
    words = _words(text)
    if "://" in location:
        raise ValueError(f"{_shown(location)} is a URL: write {_FORM}, without a scheme")
    if location.startswith(TLS):
        return _passed_through(location.removeprefix(TLS), words)
    is_tcp = location.startswith(TCP)
    given = _options(
        words, ("port", *route_options.TCP_KEYS) if is_tcp else (*filter(None, NAMES), *route_options.KEYS)
    )
    port = _port(given["port"][0]) if "port" in given else ""
    options = route_options.read(given, is_tcp)
    if is_tcp:
        return Route(_tcp(location), "", port, Tls.NONE, options)
    host, slash, path = location.partition("/")
    tls = _tls(given["tls"][0]) if "tls" in given else Tls.DEFAULT
    route = Route(_host(host, tls), _path(slash + path), port, tls, options)
    if is_for_challenges(route.name):
        return _for_challenges(route)
    if options.strips_prefix and not route.path:
        raise ValueError(f"strip-prefix needs a route with a path, like {route.host}/api")
    if options.redirect.lower().rpartition("://")[2] == route.host and not options.strips_prefix:
        raise ValueError(f"redirect= leads back to {route.name}; HTTP is redirected to HTTPS without it")
    if options.is_preview:
        require_private(route)
    return route


def require_private(route: Route) -> None:
    """Raise ``ValueError`` unless a route keeps strangers out, also those who can read its traffic."""
    if not route.options.allow and (route.tls is Tls.NONE or not route.options.asks_for_login):
        raise ValueError(
            "a preview has production's data, so its route needs allow=, or TLS with password-secret= or auth="
        )


def _for_challenges(route: Route) -> Route:
    """An ACME server asks in plain HTTP, from any address, and without a password."""
    if route.host.startswith(WILDCARD):
        raise ValueError(f"{route.name} would get the challenges of many host names; write a route for each name")
    if route.options != NO_OPTIONS or route.tls not in (Tls.DEFAULT, Tls.NONE):
        raise ValueError(f"{route.name} serves ACME servers in plain HTTP; remove all options but port=")
    return route._replace(tls=Tls.NONE)


def _passed_through(location: str, words: list[str]) -> Route:
    accepted = ("port", *route_options.TCP_KEYS)
    keys = (word.partition("=")[0] for word in words)
    needs_requests = [key for key in keys if key in (*NAMES, *route_options.KEYS) and key and key not in accepted]
    if "/" in location.removesuffix("/") or needs_requests:
        raise ValueError(
            f"{needs_requests[0] if needs_requests else 'a path'} cannot apply to {_shown(location)}: the ingress does "
            "not see the requests of a route whose TLS it passes through; configure that in the service's own proxy"
        )
    given = _options(words, accepted)
    port = _port(given["port"][0]) if "port" in given else _HTTPS_PORT
    return Route(
        TLS + _host(location.removesuffix("/"), Tls.DEFAULT), "", port, Tls.NONE, route_options.read(given, True)
    )


def _shown(text: str) -> str:
    return repr(text[:_SHOWN_CHARS_MAX])


def _options(words: list[str], keys: tuple[str, ...]) -> dict[str, list[str]]:
    options: dict[str, list[str]] = {}
    for word in words:
        key, equals, value = word.partition("=")
        if key not in keys or bool(equals) == (key in route_options.SWITCHES):
            known = " ".join(one if one in route_options.SWITCHES else f"{one}=" for one in sorted(keys))
            raise ValueError(
                f"{_shown(word)} is not an option of this route ({known}): write {_FORM}, without spaces, one for "
                "each host name; a comma in a value is doubled"
            )
        if key in options and key not in route_options.LISTS:
            raise ValueError(f"{key}= is given twice")
        options.setdefault(key, []).append(value)
    return options


def _tcp(text: str) -> str:
    if not re.fullmatch(rf"{TCP}[1-9][0-9]{{0,4}}", text) or tcp_port(text) > PORT_MAX:
        raise ValueError(f"{_shown(text)} is not {TCP}PORT with a number from 1 to {PORT_MAX}")
    if tcp_port(text) in (80, 443):
        raise ValueError(
            f"{text}: the ingress already uses that port for HTTP; write a route with a host name, or {TLS}HOST"
        )
    return text


def _host(text: str, tls: Tls) -> str:
    if not text.isascii():
        raise ValueError(f"{_shown(text)} is not ASCII: write an international name in its form with xn--")
    if "*" in text and not re.fullmatch(r"\*(\.[^*.]+){2,}\.?", text):
        raise ValueError(f"{_shown(text)}: wildcards stand for the first of three or more labels, as in *.example.com")
    if ":" in text:
        raise ValueError(f"{_shown(text)} is not a host name; ',port=' chooses the port of the unit")
    host = text.lower().removesuffix(".")
    labels = host.removeprefix(WILDCARD).split(".")
    if len(host) > HOST_CHARS_MAX or not all(map(_LABEL.fullmatch, labels)):
        raise ValueError(
            f"{_shown(text)} is not a host name: labels of 1 to 63 letters, digits and inner hyphens, separated by "
            f"dots, at most {HOST_CHARS_MAX} characters"
        )
    if labels[-1].isdigit() and tls is not Tls.NONE:
        raise ValueError(f"{_shown(text)} is an address, and certificates are chosen by host name: add ',tls=none'")
    return host


def _path(text: str) -> str:
    path = text.removesuffix("/")
    if len(path) > PATH_CHARS_MAX:
        raise ValueError(f"path_chars_max: the path of a route has at most {PATH_CHARS_MAX} characters")
    if any(not _SEGMENT.fullmatch(segment) or segment in (".", "..") for segment in path.split("/")[1:]):
        raise ValueError(
            f"{_shown(text)} is not a path: segments of letters, digits and . _ ~ @ : + = -, other than . and ..; "
            "a route includes everything below its path"
        )
    if path.startswith(f"{CHALLENGES}/"):
        raise ValueError(f"the paths below {CHALLENGES} are reserved for ACME's tokens; write that path itself")
    return path


def _port(text: str) -> str:
    if re.fullmatch(r"[0-9]{1,5}", text) and 1 <= int(text) <= PORT_MAX:
        return str(int(text))
    if not _PORT_NAME.fullmatch(text):
        raise ValueError(f"port={_shown(text)} is neither the name of a Port= nor a number from 1 to {PORT_MAX}")
    return text


def _tls(text: str) -> Tls:
    if text not in (Tls.ACME, Tls.INTERNAL, Tls.NONE):
        raise ValueError(f"tls={_shown(text)} is not one of acme, internal, none")
    return Tls(text)
