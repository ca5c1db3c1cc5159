"""``argosy console`` as a process, and the requests that its page would send."""

from __future__ import annotations

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from ...answers import Answer
from ...waiting import PATIENCE_S
from ..cluster import Cluster, argosy_command, environment
from ..network.site import Site


@contextmanager
def console(cluster: Cluster | Site, *args: str, context: Path | None = None, endpoint: str = "") -> Iterator[str]:
    """The URL of a console, by default the administrator's; Ctrl-C must end it cleanly."""
    command = [argosy_command(), "--context", str(context or cluster.context), "console", "--no-browser", *args]
    env = environment(cluster.folder if isinstance(cluster, Site) else cluster.home, ARGOSY_ENDPOINT=endpoint)
    env.pop("SUDO_UID", None)
    with subprocess.Popen(command, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout is not None and process.stderr is not None
        try:
            url = process.stdout.readline().strip()
            assert url.startswith("http://127.0.0.1:"), process.stderr.read()
            yield url
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=PATIENCE_S)
            assert process.returncode == 0 and "Traceback" not in errors, errors
        finally:
            process.kill()


def send(url: str, method: str, path: str, body: bytes | None = None, **headers: str) -> Answer:
    """One request to the server of a URL; an underscore in the name of a header stands for a dash."""
    connection = HTTPConnection(urlsplit(url).netloc, timeout=PATIENCE_S)
    try:
        connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        return Answer.read(connection.getresponse())
    finally:
        connection.close()


def call(url: str, verb: str, **arguments: Any) -> Answer:
    """Call a verb as the console's page does."""
    body = json.dumps({"verb": verb, "arguments": arguments}).encode()
    origin = f"http://{urlsplit(url).netloc}"
    return send(url, "POST", "/ui/v1/call", body, Origin=origin, Content_Type="application/json")


def granted(cluster: Cluster, name: str, *args: str) -> Path:
    """The context file of ``argosy access grant NAME ARGS``."""
    path = cluster.home / f"{name}.toml"
    cluster.ok("access", "grant", name, *args, "--out", str(path))
    return path


def audit(cluster: Cluster) -> list[tuple[str, str, str, str]]:
    """Who, verb, subject and result of the entries of the audit log."""
    return [
        (row["who"], row["verb"], row["about"], row["result"]) for row in cluster.ask("access.log", lines=1000)["rows"]
    ]
