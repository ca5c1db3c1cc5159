"""The health checks and limits that ``doctor`` suggests, with real servers that are healthy, frozen or loading."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import docker
import pytest

from argosy.drivers.containers.access.observation import memory_of
from argosy.drivers.machine.processes import descendants
from argosy_core.rules import memory_settings
from argosy_core.rules.sessions import PageRequest
from argosy_core.rules.troubles.applications import overrides

from ... import conda
from ...waiting import PATIENCE_S, wait_until
from ..backups import databases
from ..engine import BUSYBOX, missing, running_engine
from .stock_images import DJANGO, POSTGRES, REDIS, Image, load

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(bool(missing()), reason=missing())]
#: The suggested timeout, after which the engine counts a check as failed.
TIMEOUT_S = 10
MARIADB = replace(databases.MARIADB.image, packages="mariadb-server mariadb-client")
SITE = """
import os, time
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

while not os.path.exists("/loaded"):
    time.sleep(0.1)
settings.configure(
    SECRET_KEY="made-up",
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["shop.test"],
    SECURE_SSL_REDIRECT=True,
    SECURE_PROXY_SSL_HEADER=("HTTP_X_FORWARDED_PROTO", "https"),
    MIDDLEWARE=["django.middleware.security.SecurityMiddleware", "django.middleware.common.CommonMiddleware"],
)
urlpatterns = [path("", lambda request: HttpResponse("open", status=int(open("/loaded").read())))]
application = get_wsgi_application()
"""


class Server:
    """A container without a network.  Checks are programs of its image, or those in the folders of ``tools``."""

    def __init__(self, client: docker.APIClient, image: Image, script: str, tools: str = "", **limits: str) -> None:
        self._client = client
        self._tools = tools
        config = client.create_host_config(network_mode="none", init=False, **limits)
        self._id = client.create_container(image.name, ["sh", "-ec", script], host_config=config)["Id"]
        client.start(self._id)
        details = client.inspect_container(self._id)
        self.pid = details["State"]["Pid"]
        self.variables = details["Config"]["Env"]

    def await_log(self, text: str) -> None:
        wait_until(text, lambda: text.encode() in self._client.logs(self._id), look_s=0.25)

    def shell(self, script: str) -> str:
        return self._client.exec_start(self._client.exec_create(self._id, ["sh", "-c", script])).decode()

    def passing(self, tests: Sequence[overrides.Test], seconds: float = PATIENCE_S) -> list[bytes]:
        """Run checks side by side, and return the output of those that pass in time."""
        place = ["env", "-i", f"PATH={self._tools}"] if self._tools else ["-m", "-p", "env", "-i", *self.variables]
        commands = (["nsenter", f"--target={self.pid}", "-n", *place, *overrides.argv_of(test)] for test in tests)
        processes = [subprocess.Popen(command, stdout=subprocess.PIPE, process_group=0) for command in commands]
        deadline = time.monotonic() + seconds
        outputs = []
        for process in processes:
            with suppress(subprocess.TimeoutExpired):
                process.wait(deadline - time.monotonic())
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)
            output, _ = process.communicate()
            if process.returncode == 0:
                outputs.append(output)
        return outputs

    @contextmanager
    def frozen(self) -> Iterator[None]:
        self._signal(signal.SIGSTOP)
        yield
        self._signal(signal.SIGCONT)

    def _signal(self, number: int) -> None:
        for pid in (self.pid, *descendants(self.pid)):
            with suppress(ProcessLookupError):
                os.kill(pid, number)


@pytest.fixture(scope="module")
def client() -> Iterator[docker.APIClient]:
    with running_engine() as engine, closing(engine.client()) as made:
        load(engine.client(), DJANGO, MARIADB, POSTGRES, REDIS)
        yield made


@pytest.fixture
def tools(tmp_path: Path) -> str:
    for name in ("wget", "nc", "grep"):
        (tmp_path / name).symlink_to(BUSYBOX)
    (tmp_path / "node").symlink_to(shutil.which("node") or conda.program("node", "nodejs", "node"))
    return f"{tmp_path}:/usr/bin"


def clients_for(port: int) -> list[overrides.Test]:
    return [test for test in overrides.candidates([port], []) if not overrides.only_connects(test)]


def test_a_site_that_insists_on_its_name_and_on_https(client, tools):
    def checks(host: str) -> list[overrides.Test]:
        return list(overrides.candidates([8000], [PageRequest(host, 8000, host, "/", "https")]))

    script = f"echo '{SITE}' > shop.py; exec gunicorn --bind :8000 --timeout 600 shop"
    server = Server(client, DJANGO, script, tools)
    tests = checks("shop.test")
    server.await_log("Booting worker")
    assert not server.passing(tests, TIMEOUT_S)
    for status in (200, 401):
        server.shell(f"echo {status} > /loaded")
        wait_until("all checks", lambda: len(server.passing(tests)) == len(tests))
        assert set(map(overrides.status_in, server.passing(tests))) == {status}
    assert not server.passing(checks("other.test"))
    with server.frozen():
        assert not server.passing(tests, TIMEOUT_S)
    server.shell("echo broken > /loaded")
    assert not server.passing(tests)


@pytest.mark.parametrize(
    ("image", "port", "script", "loading", "finish"),
    [
        pytest.param(
            REDIS,
            6379,
            "redis-server --enable-debug-command yes > /dev/null & "
            "until redis-cli -e debug populate 100000; do sleep 0.1; done; redis-cli shutdown save; wait; "
            "exec redis-server --key-load-delay 5000 --loading-process-events-interval-bytes 1024",
            "Loading RDB",
            "redis-cli config set key-load-delay 0",
            id="redis",
        ),
        pytest.param(
            POSTGRES,
            5432,
            "gosu postgres initdb --no-sync; gosu postgres touch $PGDATA/standby.signal; "
            "exec gosu postgres postgres -h 127.0.0.1 -c hot_standby=off -c shared_buffers=32MB",
            "entering standby mode",
            "gosu postgres pg_ctl promote",
            id="postgres",
        ),
        pytest.param(
            MARIADB,
            3306,
            "mkfifo -m 666 /init.sql; exec mariadbd --no-defaults --user=mysql --datadir=/data --init-file=/init.sql",
            "Server socket created",
            "echo 'do 1;' > /init.sql",
            id="mariadb",
        ),
    ],
)
def test_a_database_is_healthy_only_while_it_answers(client, image, port, script, loading, finish):
    server = Server(client, image, script)
    tests = clients_for(port)
    server.await_log(loading)
    assert not server.passing(tests, TIMEOUT_S)
    server.shell(finish)
    wait_until("the check", lambda: server.passing(tests[:1]), look_s=0.5)
    assert memory_of(server.pid).sizes == ({"shared_buffers": 32 * 2**20} if image is POSTGRES else {})
    with server.frozen():
        assert not server.passing(tests, TIMEOUT_S)


def test_redis_with_a_password_is_checked_only_with_that(client):
    server = Server(client, REDIS, "exec redis-server --requirepass made-up")
    server.await_log("Ready to accept")
    assert not server.passing(clients_for(6379))
    server.variables.append("REDIS_PASSWORD=made-up")
    assert server.passing(clients_for(6379)) == [b"PONG\n"]


def test_a_connection_skips_a_temporary_server_and_admits_that_it_misses_a_hang(client, tools):
    server = Server(client, REDIS, "exec redis-server --port 5672 --bind 127.0.0.1", tools)
    tests = list(overrides.candidates([4369, 5672, 25672], []))
    server.await_log("Ready to accept")
    assert not server.passing(tests)
    server.shell("redis-cli -p 5672 config set bind 0.0.0.0")
    assert server.passing(tests)
    with server.frozen():
        assert server.passing(tests)
    assert all("notices no hang" in overrides.health_check(test)[1] for test in tests)


def test_redis_fills_its_cache_within_the_suggested_limit(client):
    command = "redis-server --maxmemory 600mb --maxmemory-policy allkeys-lru --save ''"
    lines = overrides.memory_limit(3 * 2**20, 60, 0, False, False, memory_settings.read(command.split(), {}))
    limit = lines[-1].removeprefix("mem_limit: ")
    server = Server(client, REDIS, f"exec {command}", mem_limit=limit, memswap_limit=limit)
    server.await_log("Ready to accept")
    server.shell("redis-benchmark -q -t set -c 1 -n 800 -r 1000000 -d 1000000")
    assert "evicted_keys:0" not in server.shell("redis-cli info stats")
    assert server.passing(clients_for(6379))
