"""Proposes health checks and memory limits, and writes them as the lines of a Compose override file.  Pure."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from ..sessions import PageRequest

#: The value of ``healthcheck.test``.
Test = tuple[str, ...]

_MIB = 2**20
#: A limit is this many times the measured peak.
_HEADROOM = 3
#: The least limit in MiB, because a service that has had no visitors yet says little about its needs.
_LIMIT_MIN = 512
#: The same for a service with volumes, whose file cache counts against its limit.
_LIMIT_WITH_DATA_MIN = 1024
#: Limits are multiples of this many MiB.
_LIMIT_STEP = 256
#: A service counts as unhealthy only after half a minute of failures, and may start slowly.
_TIMINGS = ("interval: 5s", "timeout: 10s", "retries: 6", "start_period: 2m")
_HERE = "127.0.0.1"
_POSTGRES = f'pg_isready -h {_HERE} -U "${{POSTGRES_USER:-postgres}}" -d postgres'
#: By its usual port, the commands with which a server's own client asks whether it is alive.
_OF_SERVERS: dict[int, tuple[Test, ...]] = {
    3306: (("CMD", "mariadb-admin", "ping", "-h", _HERE), ("CMD", "mysqladmin", "ping", "-h", _HERE)),
    5432: (("CMD-SHELL", _POSTGRES),),
    6379: (("CMD", "redis-cli", "ping"), ("CMD", "valkey-cli", "ping")),
}
#: A path that needs no quoting in any of the checks.
_PLAIN_PATH = re.compile(r"[\w./~-]+", re.ASCII)
#: A name that YAML reads as a string without quotes.
_PLAIN_NAME = re.compile(r"(?!(y|n|yes|no|on|off|true|false|null)$)[a-z][\w.-]*", re.ASCII | re.IGNORECASE)

RESTART = ("# Leave this line out if the service is meant to end.", "restart: unless-stopped")
NO_CHECK = (
    "# Argosy knows no check that this image can run. Write your own, or keep this line to do without.",
    "healthcheck: {disable: true}",
)


def candidates(ports: Collection[int], requests: Sequence[PageRequest]) -> Iterator[Test]:
    """Yield checks for a container with these open TCP ports and HTTP routes, the most telling first."""
    if requests:
        request = min(requests, key=lambda request: len(request.path))
        yield from _of_site(request.port, request.path if _PLAIN_PATH.fullmatch(request.path) else "/")
        ports = [request.port]
    for port in sorted(ports):
        yield from _OF_SERVERS.get(port, ())
    if ports:
        yield ("CMD", "nc", "-z", _HERE, str(min(ports)))
        yield ("CMD", "bash", "-c", f": </dev/tcp/{_HERE}/{min(ports)}")


def _of_site(port: int, path: str) -> Iterator[Test]:
    """None of these uses a proxy, and only wget follows redirects.

    All accept a status below 500, because a later login or rate limit must not take the site out of service.
    """
    url = f"http://{_HERE}:{port}{path}"
    yield ("CMD-SHELL", f"curl -sS --noproxy '*' -o /dev/null -w '%{{http_code}}' {url} | grep '^[1-4]'")
    yield ("CMD", "curl", "-sS", "--noproxy", "*", "-o", "/dev/null", url)  # The image may have no shell.
    python = (
        f"import http.client as h; c = h.HTTPConnection('{_HERE}', {port}); c.request('GET', '{path}'); "
        "r = c.getresponse(); r.read(); exit(r.status >= 500)"
    )
    yield ("CMD", "python3", "-c", python)
    yield ("CMD", "node", "-e", f"require('http').get('{url}', r => process.exit(+(r.statusCode >= 500)))")
    yield ("CMD-SHELL", f"wget -q -S -Y off -O /dev/null {url} 2>&1 | grep 'HTTP/1.. [1-4]'")


def argv_of(test: Test) -> tuple[str, ...]:
    """Return the command that tries a check.  Even that of a pipeline exits with 127 if its program is missing."""
    if test[0] != "CMD-SHELL":
        return test[1:]
    return ("/bin/sh", "-c", f"command -v {test[1].split()[0]} >/dev/null || exit 127; {test[1]}")


def was_redirected(output: bytes) -> bool:
    """Return whether wget has followed a redirect.  That may lead to the ingress, which waits for the check."""
    return re.search(rb"HTTP/1\.\d 3", output) is not None


def health_check(test: Test) -> list[str]:
    """Return the lines of a service for a check."""
    return ["healthcheck:", f"  test: {json.dumps(test).replace('$', '$$')}", *(f"  {line}" for line in _TIMINGS)]


def memory_limit(peak: float, measured_s: int, reserved: int, has_data: bool, is_under_deploy: bool) -> list[str]:
    """Return the lines of a service for a limit well above its peak.  Amounts of memory are in bytes."""
    wanted = max(_HEADROOM * peak / _MIB, reserved / _MIB, _LIMIT_WITH_DATA_MIN if has_data else _LIMIT_MIN)
    limit = f"{math.ceil(wanted / _LIMIT_STEP) * _LIMIT_STEP}m"
    hours = measured_s // 3600
    period = f"{hours} hours" if hours > 1 else f"{max(2, measured_s // 60)} minutes"
    return [
        f"# It has used up to {math.ceil(peak / _MIB)} MiB in about {period}.",
        "# It is killed at the limit, so raise that if you expect more load.",
        f"deploy: {{resources: {{limits: {{memory: {limit}}}}}}}" if is_under_deploy else f"mem_limit: {limit}",
    ]


def document(services: Mapping[str, Sequence[str]]) -> str:
    """Return an override file, given the lines of each service."""
    lines = ["services:"]
    for name, own in sorted(services.items()):
        lines.append(f"  {name if _PLAIN_NAME.fullmatch(name) else json.dumps(name)}:")
        lines += (f"    {line}" for line in own)
    return "\n".join(lines) + "\n"
