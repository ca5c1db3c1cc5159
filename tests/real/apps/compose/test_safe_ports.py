"""Which ports of a Compose file another machine reaches."""

from __future__ import annotations

from pathlib import Path

import pytest

from ....waiting import wait_until
from ...network.site import missing, running_site
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]


def test_only_the_port_that_is_meant_to_be_open_answers_another_machine(tmp_path: Path) -> None:
    def status(port: int, host: str = "any.test") -> str:
        options = ("-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}", "-H", f"Host: {host}")
        return site.client.run("curl", *options, f"http://{site[1].address}:{port}/").stdout

    with running_site(tmp_path, 1, 0) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        project = Project(site, "entrances")
        project.deploy()
        wait_until("the routes", lambda: (status(80, "admin.test"), status(80, "search.test")) == ("403", "200"))
        wait_until("the public port", lambda: status(6104) == "200")
        wait_until("the loopback", lambda: site[1].run("bash", "-c", ": </dev/tcp/127.0.0.1/6103").returncode == 0)
        assert project.read("public", "wget -qO- http://cache:6379/").strip() == "private"
        assert [status(port) for port in (6101, 6102, 6103)] == ["000"] * 3
