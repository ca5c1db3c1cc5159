"""No request fails during planned stops: steady POSTs, no retries, and a server that exits at once on SIGTERM."""

from __future__ import annotations

import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, Cluster, alive, argosy_command, environment, running, signal_process

HAPROXY = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin") or ""
pytestmark = [pytest.mark.skipif(not HAPROXY, reason="needs HAProxy: apt-get install haproxy")]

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
#: HAProxy's defaults; through the socket, a new process takes over the listener.
BALANCER = """global
    stats socket unix@admin mode 600 level admin expose-fd listeners
defaults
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
    text = UNIT.format(
        version=version, python=sys.executable, server=cluster.home / "server.py", stays=STAYS, more=more
    )
    return str(cluster.write_unit("api@.service", text))


def post(port: int, seconds: float = 0.0) -> str:
    """The version that has answered after this time, or else the error."""
    try:
        with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
            connection.request("POST", "/", str(seconds), {"Host": HOST})
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else f"status {response.status}"
    except (OSError, HTTPException) as error:
        return repr(error)


@contextmanager
def steady_posts(port: int, *durations: float) -> Iterator[Counter[str]]:
    """Keep a request of each duration open; counts the results of :func:`post` at the end."""
    answers: list[str] = []
    is_over = threading.Event()

    def send(seconds: float) -> None:
        while not is_over.is_set():
            answers.append(post(port, seconds))

    threads = [threading.Thread(target=send, args=(seconds,)) for seconds in durations]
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
    pid = int(cluster.row("api@2")["pid_or_container"])
    cluster.ok("unit", "scale", "api@", "1")
    wait_until("the second instance has ended", lambda: not alive(pid))


@contextmanager
def own_balancer(cluster: Cluster) -> Iterator[int]:
    """HAProxy, started and reloaded by ``kv render`` as the manual shows it; yields its port."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    home = cluster.home
    (home / "haproxy.cfg.j2").write_text(BALANCER.replace("PORT", str(port)))
    reload = f"sh -c '{HAPROXY} -D -f haproxy.cfg -p pid $(test -e pid && echo -x admin -sf $(cat pid))'"
    render = ["--context", str(cluster.context), "kv", "render", "haproxy.cfg.j2", "haproxy.cfg", "--exec", reload]
    with subprocess.Popen([argosy_command(), *render], env=environment(home), cwd=home) as follower:
        try:
            wait_until("HAProxy answers", lambda: post(port) == "1")
            yield port
        finally:
            follower.terminate()
            if (home / "pid").exists():
                signal_process(int((home / "pid").read_text()), signal.SIGTERM)


def test_behind_a_balancer_that_follows_the_announcements(cluster: Cluster) -> None:
    more = "Announce=/services/api\nWithdrawDelay=4s"  # on a busy machine a reload may take longer than the default
    cluster.ok("unit", "submit", write(cluster, 1, more))
    cluster.start("api@")
    with own_balancer(cluster) as port, steady_posts(port, 0.02, 0.02, 0.05, 0.1) as counts:
        stop_in_every_way(cluster, more)
    cluster.destroy_all()
    assert set(counts) == {"1", "2"}, counts


def test_through_the_ingress(cluster: Cluster) -> None:
    """No delay is set: the confirmations alone keep requests from failing, also one that lasts for seconds."""
    more = f"Route={HOST},tls=none"
    ports = [8000 + cluster.offset + number for number in (1, 2)]
    cluster.ok("ingress", "enable")
    cluster.ok("unit", "submit", write(cluster, 1, more))
    cluster.start("api@")
    wait_until("both ingresses answer", lambda: all(post(port) == "1" for port in ports))
    machine = cluster.row("api@1")["machine"]
    stays = ports[1] if machine == "m1" else ports[0]  # a drain stops the ingress of its machine
    with steady_posts(stays, 0.02, 0.02, 0.02, 3.0) as counts:
        stop_in_every_way(cluster, more)
    cluster.ok("ingress", "disable")
    cluster.destroy_all()
    assert set(counts) == {"1", "2"}, counts
