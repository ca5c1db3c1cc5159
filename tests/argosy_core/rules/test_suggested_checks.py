"""The health checks that ``doctor`` suggests for a site, with the real programs."""

from __future__ import annotations

import shutil
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import yaml

from argosy_core.rules.container import weak_checks
from argosy_core.rules.sessions import PageRequest
from argosy_core.rules.troubles.applications import overrides
from argosy_core.rules.unitfile.container.section import ContainerSpec

from .compose.projects import created, project


class StatusOfPath(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(int(self.path.removeprefix("/")))
        if self.path == "/302":
            self.send_header("Location", "/200")
        self.end_headers()


@pytest.fixture
def port() -> Iterator[int]:
    with HTTPServer(("127.0.0.1", 0), StatusOfPath) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server.server_port
        server.shutdown()


@pytest.mark.parametrize("program", ["curl", "wget"])
def test_a_login_or_a_rate_limit_does_not_take_a_site_out_of_service(port, program, tmp_path):
    def check(status: int) -> subprocess.CompletedProcess[bytes]:
        tests = overrides.candidates([port], [PageRequest("a.test", port, "a.test", f"/{status}", "http")])
        argv = overrides.argv_of(next(test for test in tests if test[1].startswith(program)))
        return subprocess.run(argv, env={"PATH": str(tmp_path)}, capture_output=True, check=False)

    (tmp_path / "grep").symlink_to(shutil.which("busybox"))
    (tmp_path / program).symlink_to(shutil.which("busybox" if program == "wget" else program))
    assert [status for status in (200, 302, 400, 401, 429, 500) if check(status).returncode] == [400, 500]
    (tmp_path / program).unlink()
    assert check(200).returncode == 127


@pytest.mark.parametrize(
    "test",
    [
        "CMD redis-cli ping",
        "CMD nc -z 127.0.0.1 4369",
        "CMD bash -c : </dev/tcp/127.0.0.1/27017",
        "CMD curl -sS --noproxy * -o /dev/null http://127.0.0.1:80/",
        "CMD-SHELL wget -q -S -Y off -O /dev/null http://127.0.0.1:80/a/ 2>&1 | grep 'HTTP/1.. [1-4]'",
        "CMD node -e require('http').get('http://127.0.0.1:80/', r => process.exit(+(r.statusCode >= 500)))",
        "CMD python3 -c import http.client as h; c = h.HTTPConnection('127.0.0.1', 80); c.request('GET', '/'); "
        "r = c.getresponse(); r.read(); exit(r.status >= 500)",
    ],
)
def test_the_weak_suggestions_of_the_previous_release_are_recognized(test):
    assert weak_checks.weakness(ContainerSpec(health_cmd=test.split()), has_route=True)


@pytest.mark.parametrize("requests", [[], [PageRequest("a.test", 80, "a.test", "/", "https")]])
def test_no_suggestion_is_reported_as_weak_and_updates_know_those_that_only_connect(requests):
    for test in overrides.candidates([3306, 5432, 6379], requests):
        container = ContainerSpec(health_cmd=list(test))
        assert not weak_checks.weakness(container, has_route=True)
        assert weak_checks.only_connects(container) == overrides.only_connects(test)


@pytest.mark.parametrize("requests", [[], [PageRequest("a.test", 80, "a.test", "/", "https")]])
def test_the_engine_gets_each_check_as_it_was_tried(requests):
    for test in overrides.candidates([3306, 5432, 6379], requests):
        service = yaml.safe_load("\n".join(overrides.health_check(test)).replace("$$", "$"))  # as Compose does
        assert created(project({"web": service}))["Healthcheck"]["Test"] == list(test)
