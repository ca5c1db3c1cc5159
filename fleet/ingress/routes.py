"""``Route=HOST[/PATH][,port=NAME][,tls=MODE]``: which requests the ingress sends to a unit.

Host names and paths are limited to characters that have no meaning in HAProxy's files and commands.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from kernel.host_port import PORT_MAX

from .records import Tls

#: The most routes of one unit, and of a cluster.
UNIT_ROUTES_MAX, ROUTES_MAX = 100, 10_000
#: The longest host name (RFC 1035, 2.3.4) and path.
HOST_CHARS_MAX, PATH_CHARS_MAX = 253, 200
#: Where an ACME server asks for the answer to an HTTP-01 challenge (RFC 8555, 8.3).
CHALLENGES = "/.well-known/acme-challenge"
_FORM = "HOST[/PATH][,port=NAME][,tls=acme|internal|none]"
_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
_SEGMENT = re.compile(r"[A-Za-z0-9._~@:+=-]+")
_PORT_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,63}")
#: The most characters of a bad value that a message repeats.
_SHOWN_CHARS_MAX = 80


class Route(NamedTuple):
    """One route of a unit."""

    host: str  # in lower case
    path: str = ""  # begins with a slash and does not end with one; empty for the whole host
    port: str = ""  # a name or a number; empty: the unit's first
    tls: Tls = Tls.DEFAULT

    @property
    def name(self) -> str:
        """What identifies the route in the cluster: ``shop.example.com/api``."""
        return self.host + self.path


def host_of(name: str) -> str:
    """The host name in the name of a route."""
    return name.partition("/")[0]


def parse(text: str) -> Route:
    """Read one route; raises ``ValueError``."""
    location, *words = text.split(",")
    if "://" in location:
        raise ValueError(f"{_shown(location)} is a URL: write {_FORM}, without a scheme")
    host, slash, path = location.partition("/")
    options = _options(words)
    tls = _tls(options["tls"]) if "tls" in options else Tls.DEFAULT
    return Route(_host(host, tls), _path(slash + path), _port(options["port"]) if "port" in options else "", tls)


def _shown(text: str) -> str:
    return repr(text[:_SHOWN_CHARS_MAX])


def _options(words: list[str]) -> dict[str, str]:
    options: dict[str, str] = {}
    for word in words:
        key, equals, value = word.partition("=")
        if key not in ("port", "tls") or not equals:
            raise ValueError(f"{_shown(word)} is not an option: write {_FORM}, without spaces, one for each host name")
        if key in options:
            raise ValueError(f"{key}= is given twice")
        options[key] = value
    return options


def _host(text: str, tls: Tls) -> str:
    if not text.isascii():
        raise ValueError(f"{_shown(text)} is not ASCII: write an international name in its form with xn--")
    if "*" in text:
        raise ValueError(f"{_shown(text)}: wildcards are not supported; write a Route= for each host name")
    if ":" in text:
        raise ValueError(f"{_shown(text)} is not a host name; ',port=' chooses the port of the unit")
    host = text.lower().removesuffix(".")
    labels = host.split(".")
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
    if f"{path}/".startswith(f"{CHALLENGES}/"):
        raise ValueError(f"{CHALLENGES} is reserved for the ingress; with tls=none the host name's own route gets it")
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
