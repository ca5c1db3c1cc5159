"""The health checks that ``doctor`` suggests for a site, with the real programs."""

from __future__ import annotations

import shutil
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from fleet.troubles import overrides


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
        tests = overrides.candidates([port], [SimpleNamespace(port=port, path=f"/{status}")])
        argv = overrides.argv_of(next(test for test in tests if test[1].startswith(program)))
        return subprocess.run(argv, env={"PATH": str(tmp_path)}, capture_output=True, check=False)

    (tmp_path / "grep").symlink_to(shutil.which("busybox"))
    (tmp_path / program).symlink_to(shutil.which("busybox" if program == "wget" else program))
    assert [status for status in (200, 302, 401, 429, 500) if check(status).returncode] == [500]
    assert overrides.was_redirected(check(302).stdout) == (program == "wget")
    (tmp_path / program).unlink()
    assert check(200).returncode == 127
