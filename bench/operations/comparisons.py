"""Whether a comparison with the live release tells good updates from bad ones, without any health check."""

from __future__ import annotations

import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tests.real.apps.unchecked import PAGE, SERVE, STRICT_PAGE, WebApp, site_with_registry
from tests.real.network.site import missing

from ..lab import Lab, MissingError
from ..table import Row


class _Image(NamedTuple):
    what: str
    start: str = SERVE
    page: str = PAGE
    evidence: str = ""  # of a bad one: words that its report must contain


_LATE_CRASH = f"({SERVE}) & busybox sleep 20; echo out of memory;"
_OTHER_PORT = "has not opened port 8080/tcp"
#: Each application gets its bad update, and then its good one.
_PAIRS = (
    (_Image("a crash at start", "echo no such module; exit 1", evidence="no such module"), _Image("a rebuild")),
    (
        _Image("a crash after 20 s", f"{_LATE_CRASH} exit 1", evidence="out of memory"),
        _Image("a start that takes 20 s", f"busybox sleep 20; {SERVE}"),
    ),
    (
        _Image("a port that never opens", "exec busybox sleep 86400", evidence=_OTHER_PORT),
        _Image("a further port", f"busybox httpd -p 9090 -h /app; {SERVE}"),
    ),
    (
        _Image("500 on the real data", page=STRICT_PAGE, evidence="status 500"),
        _Image("a page that reads the data", page=f"{PAGE}; busybox cat /data/users"),
    ),
    (
        _Image("a missing program", "exec gunicorn", evidence="not found"),
        _Image("another text", page=f"{PAGE}; echo news"),
    ),
    (
        _Image("an exit with status 0 after 20 s", f"{_LATE_CRASH} exit 0", evidence="out of memory"),
        _Image("a server that is a child process", f"({SERVE}) & wait"),
    ),
    (
        _Image("a port only on loopback", SERVE.replace("8080", "127.0.0.1:8080"), evidence=_OTHER_PORT),
        _Image("a port only for IPv4", SERVE.replace("8080", "0.0.0.0:8080")),
    ),
    (
        _Image("503 on the real data", page=STRICT_PAGE.replace("500", "503"), evidence="status 503"),
        _Image("a migration at start", f"echo cy@example.com >> /data/users; {SERVE}"),
    ),
    (
        _Image("another port", SERVE.replace("8080", "8081"), evidence=_OTHER_PORT),
        _Image("203 instead of 200", page=rf"printf 'Status: 203 Cached\r\n'; {PAGE}"),
    ),
    (
        _Image("500 on the real data, after a slow start", f"busybox sleep 10; {SERVE}", STRICT_PAGE, "status 500"),
        _Image("a page that takes 2 s", page=f"busybox sleep 2; {PAGE}"),
    ),
)
#: How many pairs a quick run tries.
_QUICK = 4


def _mistake(lab: Lab, app: WebApp, image: _Image) -> str:
    """Update an application to an image; returns what went wrong, or nothing."""
    before = app.live_version()
    app.publish(image.start, image.page)
    run = app.update()
    said = " ".join([run["reason"], *run["report"]["compared"], *run["report"]["log"]])
    lab.say(f"{image.what}: {run['outcome']} {said[:300]}")
    if image.evidence:
        is_stopped = run["outcome"] == "failed" and not run["release"] and app.live_version() == before
        is_right = is_stopped and image.evidence in said
    else:
        is_right = run["outcome"] == "live" and app.live_version() == app.version
    return "" if is_right else f"{image.what}: {run['outcome']} ({run['reason']})"


def updates(lab: Lab) -> list[Row]:
    """Twenty updates of services without health checks, ten of them bad."""
    lab.need("restic")
    if reason := missing():
        raise MissingError(reason)
    pairs = _PAIRS[: _QUICK if lab.effort.deployments == 1 else None]
    with site_with_registry(Path(tempfile.mkdtemp(dir=lab.folder)), has_ingress=True) as (site, registry):

        def try_pair(number: int) -> list[str]:
            app = WebApp(site, registry, f"web{number}", has_data="/data" in pairs[number][0].page)
            return [_mistake(lab, app, image) for image in pairs[number]]

        with ThreadPoolExecutor(len(pairs)) as pool:  # a comparison mostly waits
            results = list(pool.map(try_pair, range(len(pairs))))
    stopped = sum(not bad for bad, _ in results)
    live = sum(not good for _, good in results)
    mistakes = [mistake for pair in results for mistake in pair if mistake]
    return [
        Row(
            f"{2 * len(pairs)} updates without health checks, {len(pairs)} of them bad",
            f"{live} good ones live, {stopped} bad ones never in production",
            goal=f"{len(pairs)} and {len(pairs)}",
            met=not mistakes,
            note="; ".join(mistakes),
        )
    ]
