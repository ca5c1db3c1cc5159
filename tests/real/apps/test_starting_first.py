"""With Docker and HAProxy: the old container serves until the new one works."""

from __future__ import annotations

from contextlib import closing
from itertools import groupby

import pytest

from ...waiting import wait_until
from ..network import clients
from ..network.site import missing, running_site
from .project import Project

PATH = "/cgi-bin/edition"


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_no_visitor_notices_a_good_or_a_failed_release(tmp_path) -> None:
    with running_site(tmp_path, voters=1, agents=0) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        project = Project(site, "editions")
        project.deploy()

        def connect():
            return clients.connect(site.client.process, site[1].address, "editions.test")

        def visit():
            with closing(connect()) as connection:
                return clients.post(connection, PATH)

        def only_container():
            """Wait until the engine has one container of the service, under its usual name, and return its id."""
            with closing(site[1].engine()) as engine:
                found = engine.containers(all=True, filters={"label": "argosy.unit=editions-web.service"})
            return len(found) == 1 and found[0]["Names"] == names and found[0]["Id"]

        with closing(site[1].engine()) as engine:
            [first] = engine.containers(filters={"label": "argosy.unit=editions-web.service"})
        names = first["Names"]
        wait_until("the route", visit)
        with clients.Steady(connect, path=PATH) as visitors:
            assert "visitors" not in project.deploy(EDITION="second")
            second = wait_until("the first container to go", only_container)
            assert project.read("web", "echo $EDITION") == "second"

            failure = project.run(1, "deploy", EDITION="broken")
            assert "broken starts" in failure and "second starts" not in failure and "visitors" not in failure
            assert wait_until("the failed container to go", only_container) == second

            project.run(0, "restart")
            assert wait_until("the second container to go", only_container) != second
            log = project.run(0, "logs", "web")
        assert not visitors.failures
        assert [edition for edition, _ in groupby(visitors.answers)] == ["first", "second"]
        editions = [line.split()[-2] for line in log.splitlines() if line.endswith(" starts")]
        assert [edition for edition, _ in groupby(editions)][-2:] == ["broken", "second"]
