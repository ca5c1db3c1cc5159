"""Rewrites usual spellings of URLs that apprise would misread or reject."""

from __future__ import annotations

import re

from fleet.notify.services import Service

_URL = re.compile(r"(?P<scheme>[^:]*://)(?P<authority>[^/?]*)(?P<path>[^?]*)\??(?P<query>.*)")


def for_apprise(url: str, service: Service) -> str:
    """Return the URL as apprise expects it."""
    parts = _URL.fullmatch(url)
    if parts is None:
        return url
    login, _, host = parts["authority"].rpartition("@")
    if service.name == "mail" and "@" in login:  # Many providers' user names are addresses.
        return f"{parts['scheme']}{login.replace('@', '%40')}@{host}{url[parts.end('authority') :]}"
    if service.name == "discord":
        return re.sub(r"(?<=[?&])thread_id=", "thread=", url)
    options = {option.partition("=")[0].lower() for option in parts["query"].split("&")}
    # Without a path, apprise takes the host for a topic of the public server. No topic has a dot or a port.
    is_server = ("." in host or ":" in host) and host.lower() != "ntfy.sh"
    if service.name == "ntfy" and is_server and "to" in options and "mode" not in options:
        return f"{url}&mode=private"
    return url
