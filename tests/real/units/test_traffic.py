"""No request fails during planned stops: steady POSTs, no retries, and a server that exits at once on SIGTERM."""

from __future__ import annotations

import shutil
import socket
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, Cluster, argosy_command, environment, running

HAPROXY = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin") or ""
pytestmark = [pytest.mark.thorough, pytest.mark.skipif(not HAPROXY, reason="needs HAProxy: apt-get install haproxy")]

SERVER = """import http.server, os, time
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_POST(self):
        time.sleep(float(self.rfile.read(int(self.headers["Content-Length"]))))
        body = os.environ["V"].encode()
        self.wfile.write(b"HTTP/1.1 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n%s" % (len(body), body))
http.server.ThreadingHTTPServer.request_queue_size = 64
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
UNIT = """[Service]
Environment=V={version}
ExecStart={python} -S {server}
[X-Argosy]
Port=http
HealthCheck=tcp://:PORT
HealthRetries=30
Replicas=2
Update=monitor 0
{stays}
{more}
"""
#: Nothing but what HAProxy requires.
BALANCER = """defaults
    mode http
    timeout connect 1m
    timeout client 1m
    timeout server 1m
listen api
    bind 127.0.0.1:PORT
{%- for api in ls("/services/api") %}
    server api{{ api.name }} {{ api.value }}
{%- endfor %}
"""
HOST = "shop.test"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("cluster"), machines=2) as made:
        (made.home / "server.py").write_text(SERVER)
        yield made


def write(cluster: Cluster, version: int, more: str) -> str:
    text = UNIT.format(version=version, python=sys.executable, server=cluster.home / "server.py", stays=STAYS, more=more)
    return str(cluster.write_unit("api@.service", text))


def post(port: int, seconds: float = 0.05) -> str:
    """The version that has answered after this time, or else the error."""
    try:
        with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
            connection.request("POST", "/", str(seconds), {"Host": HOST})
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else f"status {response.status}"
    except (OSError, HTTPException) as error:
        return repr(error)


@contextmanager
def steady_posts(*ports: int) -> Iterator[Counter[str]]:
    """Keep four requests open; counts the results of :func:`post` at the end."""
    answers: list[str] = []
    is_over = threading.Event()

    def send(port: int) -> None:
        while not is_over.is_set():
            answers.append(post(port))

    threads = [threading.Thread(target=send, args=(ports[number % len(ports)],)) for number in range(4)]
    counts: Counter[str] = Counter()
    for thread in threads:
        thread.start()
    try:
        yield counts
    finally:
        is_over.set()
        for thread in threads:
            thread.join()
        counts.update(answers)


def stop_in_every_way(cluster: Cluster, more: str) -> None:
    cluster.ok("unit", "update", write(cluster, 2, more))
    cluster.ok("unit", "restart", "--rolling", "api@")
    machine = cluster.row("api@1")["machine"]
    cluster.ok("machine", "drain", machine)
    cluster.start("api@")
    cluster.ok("machine", "undrain", machine)
    cluster.ok("unit", "scale", "api@", "1")
    wait_until("the second instance is gone", lambda: not any(row["unit"] == "api@2.service" for row in cluster.units()))


@contextmanager
def process(*argv: str | Path, home: Path) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(argv, env=environment(home)) as started:
        try:
            yield started
        finally:
            started.terminate()


@contextmanager
def own_balancer(cluster: Cluster) -> Iterator[int]:
    """HAProxy, reloaded by ``kv render`` whenever the announcements change; yields its port."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    template, config = cluster.home / "haproxy.cfg.j2", cluster.home / "haproxy.cfg"
    template.write_text(BALANCER.replace("PORT", str(port)))
    pid_file = cluster.home / "haproxy.pid"
    reload = f"sh -c 'test ! -e {pid_file} || kill -USR2 $(cat {pid_file})'"
    render = (argosy_command(), "--context", cluster.context, "kv", "render", template, config, "--exec", reload)
    with process(*render, home=cluster.home):
        wait_until("the configuration is written", config.exists)
        with process(HAPROXY, "-W", "-db", "-q", "-f", config, "-p", pid_file, home=cluster.home):
            wait_until("HAProxy answers", lambda: post(port) == "1")
            yield port


def test_behind_a_balancer_that_follows_the_announcements(cluster: Cluster) -> None:
    more = "Announce=/services/api\nWithdrawDelay=4s"  # on a busy machine a reload may take longer than the default
    cluster.ok("unit", "submit", write(cluster, 1, more))
    cluster.start("api@")
    with own_balancer(cluster) as port, steady_posts(port) as counts:
        stop_in_every_way(cluster, more)
    cluster.destroy_all()
    assert set(counts) == {"1", "2"}, counts
