"""Decides whether restic reaches a repository through the host's HTTP proxy.  Everything here blocks.

A repository that accepts a direct connection gets no proxy, even if ``NO_PROXY`` does not name it.  A proxy for the
internet often cannot reach a backup server in the local network, and should not see its password.
"""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Mapping
from urllib.parse import urlsplit
from urllib.request import proxy_bypass_environment  # type: ignore[attr-defined]

#: The variables that name a proxy, in either case.
_VARIABLES = ("http_proxy", "https_proxy", "no_proxy")
#: Seconds that a direct connection may take, and for which a server that has dropped it is not tried again.
#: Behind a firewall that drops packets, every call of restic would otherwise wait for the whole time limit.
_CONNECT_S = 5.0
_SILENT_S = 60.0
#: The last server that has left a connection unanswered, and when it did.
_silent: dict[tuple[str, int], float] = {}


def proxy_variables() -> dict[str, str]:
    """Return the variables of this process that name a proxy."""
    return {name: value for name, value in os.environ.items() if name.lower() in _VARIABLES}


def routed(environment: Mapping[str, str]) -> dict[str, str]:
    """Return restic's environment with this process's proxy if its repository needs that, and otherwise with none."""
    direct = {name: value for name, value in environment.items() if name.lower() not in _VARIABLES}
    proxied = direct | proxy_variables()
    server = _server(direct.get("RESTIC_REPOSITORY", ""))
    if server is None or not proxy_in(proxied, server[0], f"{server[1]}:{server[2]}"):
        return direct
    return direct if _accepts_connections(server[1], server[2]) else proxied


def proxy_in(environment: Mapping[str, str], scheme: str, server: str) -> str:
    """Return the URL of the proxy that an environment names for ``HOST:PORT``, or an empty string."""

    def value(name: str) -> str:
        return environment.get(name.upper()) or environment.get(name, "")

    proxy = value(f"{scheme}_proxy")
    if not proxy or proxy_bypass_environment(server, {"no": value("no_proxy")}):
        return ""
    return proxy if "://" in proxy else f"http://{proxy}"


def _server(address: str) -> tuple[str, str, int] | None:
    """Return the scheme, host and port of a repository, or None unless restic itself speaks HTTP to it."""
    kind, _, place = address.partition(":")
    if kind not in ("s3", "rest"):
        return None
    try:
        url = urlsplit(place if place.startswith(("http://", "https://")) else f"https://{place.lstrip('/')}")
        return url.scheme, url.hostname or "", url.port or (80 if url.scheme == "http" else 443)
    except ValueError:  # restic says what is wrong with it.
        return None


def _accepts_connections(host: str, port: int) -> bool:
    silent_since = _silent.get((host, port))
    if silent_since is not None and time.monotonic() < silent_since + _SILENT_S:
        return False
    try:
        socket.create_connection((host, port), _CONNECT_S).close()
    except TimeoutError:
        _silent.clear()
        _silent[host, port] = time.monotonic()
        return False
    except OSError, UnicodeError:
        return False
    return True
