"""Proposes health checks and memory limits, and writes them as the lines of a Compose override file.  Pure."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from ...memory_settings import NO_SETTINGS, MemorySettings
from ...sessions import PageRequest
from ...wording import format_size

#: The value of ``healthcheck.test``.
Test = tuple[str, ...]

_MIB = 2**20
#: A limit is this many times the measured peak.
_HEADROOM = 3
#: A JVM's heap may grow to this many times the measured peak of its container.
_HEAP_HEADROOM = 2
#: Seconds for which a service must have been measured, so that its peak includes busy hours and nightly jobs.
_MEASURED_S_MIN = 23 * 3600
#: The MiB that a server needs for itself, however small the sizes in its settings are.
_OVERHEAD = 256
#: The least limit in MiB, because a quiet day says little about a service's needs.
_LIMIT_MIN = 512
#: The same for a service with volumes, whose file cache counts against its limit.
_LIMIT_WITH_DATA_MIN = 1024
#: Limits are multiples of this many MiB.
_LIMIT_STEP = 256
#: A service counts as unhealthy only after half a minute of failures, and may start slowly.
_TIMINGS = ("interval: 5s", "timeout: 10s", "retries: 6", "start_period: 2m")
_HERE = "127.0.0.1"
#: A temporary server that listens only on 127.0.0.1, as at the first start of MongoDB's image, refuses this address.
_ALSO_HERE = "127.0.0.2"
#: The ports on which RabbitMQ, MongoDB, Elasticsearch, Kafka and other servers with several ports serve their clients.
_SERVICE_PORTS = (5672, 5671, 27017, 9200, 9092, 9042, 4222, 1883, 11211, 8123, 7687, 5984, 5432, 3306, 6379)
#: Erlang's port mapper is a process of its own, which outlives the server.
_EPMD_PORT = 4369
_POSTGRES = f'pg_isready -h {_HERE} -U "${{POSTGRES_USER:-postgres}}" -d postgres'
#: By its usual port, the commands with which a server's own client asks whether it is alive.
_OF_SERVERS: dict[int, tuple[Test, ...]] = {
    3306: (("CMD", "mariadb-admin", "ping", "-h", _HERE), ("CMD", "mysqladmin", "ping", "-h", _HERE)),
    5432: (("CMD-SHELL", _POSTGRES),),
    6379: (  # Without -e, an answer such as LOADING or NOAUTH counts as a success.
        ("CMD", "redis-cli", "-e", "ping"),
        ("CMD", "valkey-cli", "-e", "ping"),
        ("CMD-SHELL", 'REDISCLI_AUTH="$REDIS_PASSWORD" exec redis-cli -e ping'),
    ),
}
#: A host or a path that needs no quoting in any of the checks.
_PLAIN_PATH = re.compile(r"[\w./~-]+", re.ASCII)
#: The status in the output of a site's check.
_STATUS = re.compile(rb"^(?: +HTTP/1\.\d )?(\d{3})\b", re.MULTILINE)
#: A name that YAML reads as a string without quotes.
_PLAIN_NAME = re.compile(r"(?!(y|n|yes|no|on|off|true|false|null)$)[a-z][\w.-]*", re.ASCII | re.IGNORECASE)

RESTART = ("# Leave this line out if the service is meant to end.", "restart: unless-stopped")
NO_CHECK = (
    "# Argosy knows no check that this image can run. Write your own, or keep this line to do without.",
    "healthcheck: {disable: true}",
)
_ONLY_CONNECTS = "# This only opens a connection. It notices no hang, and automatic updates do not rely on it."
#: Why a service gets no memory limit yet.
TOO_BRIEF = "measured for less than a day, so a limit that fits now could kill it once its caches fill"


def candidates(ports: Collection[int], requests: Sequence[PageRequest]) -> Iterator[Test]:
    """Yield checks for a container with these open TCP ports and HTTP routes, the most telling first."""
    if requests:
        yield from _of_site(front_page(requests))
        return
    for port in sorted(ports):
        yield from _OF_SERVERS.get(port, ())
    preferred = [port for port in (*_SERVICE_PORTS, *sorted(ports)) if port in ports and port != _EPMD_PORT]
    if preferred:
        yield ("CMD", "nc", "-z", _ALSO_HERE, str(preferred[0]))
        yield ("CMD", "bash", "-c", f": </dev/tcp/{_ALSO_HERE}/{preferred[0]}")


def front_page(requests: Sequence[PageRequest]) -> PageRequest:
    """Return the request that a site's check sends, out of those for its routes."""
    return min(requests, key=lambda request: len(request.path))


def _of_site(request: PageRequest) -> Iterator[Test]:
    """Each of these prints the status.  None uses a proxy, and only wget follows redirects.

    They accept a status below 500, because a later login or rate limit must not take the site out of service.  The
    exception is 400, with which servers reject a host name before the application has seen the request.
    """
    if not _PLAIN_PATH.fullmatch(request.host + request.path):
        return
    url = f"http://{_HERE}:{request.port}{request.path}"
    headers = [f"{name}: {value}" for name, value in request.headers.items()]
    options = " ".join(f"--header '{header}'" for header in headers)
    accepted = "([23]|40[1-9]|4[1-9])"
    curl = f"curl -sS -m 9 --noproxy '*' -o /dev/null -w '%{{http_code}}' {options} {url}"
    yield ("CMD-SHELL", f"{curl} | grep -E '^{accepted}'")
    python = (
        f"import http.client as h; c = h.HTTPConnection('{_HERE}', {request.port}); "
        f"c.request('GET', '{request.path}', headers={request.headers}); "
        "r = c.getresponse(); r.read(); print(r.status); exit(r.status >= 500 or r.status == 400)"
    )
    yield ("CMD", "python3", "-c", python)
    node = (
        f"require('http').get('{url}', {{headers: {request.headers}}}, "
        "({statusCode: s}) => { console.log(String(s)); process.exit(+(s >= 500 || s == 400)) })"
    )
    yield ("CMD", "node", "-e", node)
    yield ("CMD-SHELL", f"wget -q -S -Y off -O /dev/null {options} {url} 2>&1 | grep -E '^ +HTTP/1.. {accepted}'")
    head = "\\r\\n".join([f"GET {request.path} HTTP/1.1", *headers, "Connection: close", "", ""])
    bash = (
        f"exec 3<>/dev/tcp/{_HERE}/{request.port} && printf '{head}' >&3 && read -r _ s _ <&3 && "
        f"cat <&3 >/dev/null; echo $s; [[ $s =~ ^{accepted} ]]"
    )
    yield ("CMD", "bash", "-c", bash)


def argv_of(test: Test) -> tuple[str, ...]:
    """Return the command that tries a check.  Even that of a pipeline exits with 127 if its program is missing."""
    if test[0] != "CMD-SHELL":
        return test[1:]
    if "|" not in test[1]:
        return ("/bin/sh", "-c", test[1])
    return ("/bin/sh", "-c", f"command -v {test[1].split()[0]} >/dev/null || exit 127; {test[1]}")


def only_connects(test: Test) -> bool:
    """Return whether one of the :func:`candidates` only opens a connection."""
    return test[1] == "nc" or test[-1].startswith(":")


def follows_redirects(test: Test) -> bool:
    """Return whether one of the :func:`candidates` would follow a redirect."""
    return test[1].startswith("wget")


def status_in(output: bytes) -> int | None:
    """Return the HTTP status that a site's check has printed."""
    match = _STATUS.search(output)
    return int(match[1]) if match else None


def health_check(test: Test, keeps_timings: bool = False) -> list[str]:
    """Return the lines of a service for a check."""
    lines = [_ONLY_CONNECTS] if only_connects(test) else []
    lines.append(f"test: {json.dumps(test).replace('$', '$$')}")
    if not keeps_timings:
        lines += _TIMINGS
    return ["healthcheck:", *(f"  {line}" for line in lines)]


def knows_needs(measured_s: int, settings: MemorySettings) -> bool:
    """Return whether there are grounds for a memory limit."""
    return measured_s >= _MEASURED_S_MIN or (bool(settings.main_sizes) and not settings.heap_share)


def memory_limit(
    peak: float,
    measured_s: int,
    reserved: int,
    has_data: bool,
    is_under_deploy: bool,
    settings: MemorySettings = NO_SETTINGS,
) -> list[str]:
    """Return the lines of a service for a limit well above its peak and its settings.  Amounts are in bytes."""
    least = _LIMIT_WITH_DATA_MIN if has_data else _LIMIT_MIN
    wanted = max(_HEADROOM * peak, reserved, least * _MIB, settings.needed + _OVERHEAD * _MIB)
    lines = [f"# Its {name} is {format_size(size)}." for name, size in settings.sizes.items()]
    if peak:
        hours = measured_s // 3600
        period = f"{hours} hours" if hours > 1 else f"{max(2, measured_s // 60)} minutes"
        lines.append(f"# It has used up to {math.ceil(peak / _MIB)} MiB in about {period}.")
    if settings.heap_share:
        wanted = max(wanted, _HEAP_HEADROOM * peak / settings.heap_share)
        lines.append(f"# Java takes only {settings.heap_share:.0%} of the limit for its heap, unless you set -Xmx.")
    limit = f"{math.ceil(wanted / _MIB / _LIMIT_STEP) * _LIMIT_STEP}m"
    return [
        *lines,
        "# It is killed at the limit. Raise that for more load, or for sizes in a configuration file.",
        f"deploy: {{resources: {{limits: {{memory: {limit}}}}}}}" if is_under_deploy else f"mem_limit: {limit}",
    ]


def document(services: Mapping[str, Sequence[str]]) -> str:
    """Return an override file, given the lines of each service."""
    lines = ["services:"]
    for name, own in sorted(services.items()):
        lines.append(f"  {name if _PLAIN_NAME.fullmatch(name) else json.dumps(name)}:")
        lines += (f"    {line}" for line in own)
    return "\n".join(lines) + "\n"
