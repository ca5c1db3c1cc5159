"""The smallest real site: one server, and a Compose application with a route and a volume."""

from __future__ import annotations

from contextlib import closing

import pytest

from ...waiting import wait_until
from ..network import clients
from ..network.site import missing, running_site
from .project import Project


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_an_application_serves_its_route_and_keeps_its_volume_across_a_release(tmp_path) -> None:
    with running_site(tmp_path, voters=1, agents=0) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        counter = Project(site, "counter")
        counter.deploy()
        trust = site.trust()

        def visit(query: str = "") -> str:
            with closing(clients.connect(site.client.process, site[1].address, "counter.test", trust)) as connection:
                return clients.post(connection, f"/cgi-bin/visit?{query}")

        wait_until("the route", lambda: visit("look"))
        assert visit() == "first edition, 1 visits"
        host_name = counter.read("web", "hostname")

        counter.deploy(EDITION="second")
        wait_until("the route", lambda: visit("look"))
        assert visit() == "second edition, 2 visits"
        assert counter.read("web", "hostname") == host_name
