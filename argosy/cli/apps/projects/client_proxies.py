"""Warns that the proxies of Docker's client, which Compose passes to containers, are not deployed.

They describe the author's computer, and the same project must give the same release from any other.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

import msgspec

#: The variable for each key of a proxy's configuration.  Compose sets it in upper and in lower case.
_VARIABLES = {
    "httpProxy": "HTTP_PROXY",
    "httpsProxy": "HTTPS_PROXY",
    "ftpProxy": "FTP_PROXY",
    "allProxy": "ALL_PROXY",
    "noProxy": "NO_PROXY",
}


class _Client(msgspec.Struct):
    proxies: dict[str, dict[str, str]] = {}


class _Service(msgspec.Struct):
    environment: dict[str, object] = {}


class _Project(msgspec.Struct):
    services: dict[str, _Service] = {}


def proxy_warnings(config: bytes) -> list[str]:
    """Return the warning for a project that Compose has printed as JSON, unless it sets a proxy itself."""
    path = Path(os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"), "config.json")
    try:
        proxies = msgspec.json.decode(path.read_bytes(), type=_Client).proxies
        services = msgspec.json.decode(config, type=_Project).services.values()
    except OSError, msgspec.DecodeError:
        return []
    chosen = proxies.get(os.environ.get("DOCKER_HOST") or "unix:///var/run/docker.sock") or proxies.get("default", {})
    values = {variable: _without_password(chosen[key]) for key, variable in _VARIABLES.items() if chosen.get(key)}
    if not values or any(name.upper() in values for service in services for name in service.environment):
        return []
    lines = ", ".join(f'{name}: "{value}"' for upper, value in values.items() for name in (upper, upper.lower()))
    return [f"containers do not get the proxies of {path}; give the services that need them 'environment: {{{lines}}}'"]


def _without_password(address: str) -> str:
    return re.sub(r"^(\w+://)?.*@", r"\1USER:PASSWORD@", address)
