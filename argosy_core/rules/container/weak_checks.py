"""Recognizes the health checks of ``argosy doctor`` that pass while their server cannot serve.  Pure."""

from __future__ import annotations

import re

from ..unitfile.container.section import ContainerSpec

_CONNECTION = r"CMD (nc -z 127\.0\.0\.{0} |bash -c : </dev/tcp/127\.0\.0\.{0}/)\d+"
#: The checks that version 0.7.0 has suggested for any service, each with what it misses.
_OF_SERVERS = {
    r"CMD (redis|valkey)-cli ping": "it passes while the server is loading its data, or asks for a password",
    _CONNECTION.format(1): "it only opens a connection, perhaps to a helper process or a temporary server",
    r"CMD curl -sS --noproxy \* -o /dev/null http://127\.0\.0\.1:\S+": "it passes while visitors get status 500",
}
#: Those that it has suggested for a site.
_WITHOUT_HOST = (
    r"CMD-SHELL curl -sS --noproxy '\*' -o /dev/null -w '%\{http_code\}' http://127\.0\.0\.1:\S+ \| grep '\^\[1-4\]'",
    r"CMD python3 -c import http\.client as h; c = h\.HTTPConnection\('127\.0\.0\.1', \d+\); "
    r"c\.request\('GET', '\S+'\); r = c\.getresponse\(\); r\.read\(\); exit\(r\.status >= 500\)",
    r"CMD node -e require\('http'\)\.get\('http://127\.0\.0\.1:\S+', "
    r"r => process\.exit\(\+\(r\.statusCode >= 500\)\)\)",
    r"CMD-SHELL wget -q -S -Y off -O /dev/null http://127\.0\.0\.1:\S+ 2>&1 \| grep 'HTTP/1\.\. \[1-4\]'",
)


def only_connects(container: ContainerSpec | None) -> bool:
    """Return whether a container's check only opens a connection, which the kernel accepts even for a hung server."""
    return container is not None and bool(re.fullmatch(_CONNECTION.format("[12]"), " ".join(container.health_cmd)))


def weakness(container: ContainerSpec, has_route: bool) -> str:
    """Return what a check misses for which ``doctor`` knows a better one, or an empty string."""
    command = " ".join(container.health_cmd)
    if has_route and any(re.fullmatch(pattern, command) for pattern in _WITHOUT_HOST):
        return "it does not send the site's host name, so it can pass while visitors get status 500"
    return next((text for pattern, text in _OF_SERVERS.items() if re.fullmatch(pattern, command)), "")
