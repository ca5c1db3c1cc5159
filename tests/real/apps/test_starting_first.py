"""With Docker and HAProxy: the old container serves until the new one works."""

from __future__ import annotations

from contextlib import closing, contextmanager
from itertools import groupby

import pytest

from ...waiting import wait_until
from ..network import clients
from ..network.site import missing, running_site
from .project import Project

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
PATH = "/cgi-bin/edition"


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    with running_site(tmp_path_factory.mktemp("editions"), voters=1, agents=1) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        project = Project(site, "editions")
        project.deploy()
        yield project


def containers(project):
    """Return the names of the service's containers by id, on all machines, including those that have ended."""
    found = {}
    for machine in project.site.machines.values():
        with closing(machine.engine()) as engine:
            listed = engine.containers(all=True, filters={"label": "argosy.unit=editions-web.service"})
        found |= {container["Id"]: container["Names"] for container in listed}
    return found


@contextmanager
def visitors_of(project):
    """Send requests through the ingress of the machine that does not run the service, and let none fail."""
    site = project.site
    [address] = [machine.address for machine in site.machines.values() if machine.name != project.machines()["web"]]

    def connect():
        return clients.connect(site.client.process, address, "editions.test")

    def visit():
        with closing(connect()) as connection:
            return clients.post(connection, PATH)

    wait_until("the route", visit)
    with clients.Steady(connect, path=PATH) as visitors:
        yield visitors
    assert not visitors.failures


def test_no_visitor_notices_a_good_or_a_failed_release(project) -> None:
    [names] = containers(project).values()

    def only_container():
        return list((found := containers(project)).values()) == [names] and next(iter(found))

    with visitors_of(project) as visitors:
        assert "visitors" not in project.deploy(EDITION="second")
        second = wait_until("the first container to go", only_container)
        assert project.read("web", "echo $EDITION") == "second"

        failure = project.run(1, "deploy", EDITION="broken")
        assert "broken starts" in failure and "second starts" not in failure and "visitors" not in failure
        assert wait_until("the failed container to go", only_container) == second

        project.run(0, "restart")
        assert wait_until("the second container to go", only_container) != second
    assert [edition for edition, _ in groupby(visitors.answers)] == ["first", "second"]
    editions = [line.split()[-2] for line in project.run(0, "logs", "web").splitlines() if line.endswith(" starts")]
    assert [edition for edition, _ in groupby(editions)][-2:] == ["broken", "second"]


def test_a_drain_keeps_the_old_container_until_the_new_one_works(project) -> None:
    site = project.site
    source = project.machines()["web"]
    [target] = [machine.name for machine in site.machines.values() if machine.name != source]
    project.deploy(ONLY_ON=source)
    [old] = wait_until("one container", lambda: len(found := containers(project)) == 1 and found)
    with visitors_of(project) as visitors:
        site.ok("machine", "drain", source, "--no-block")
        wait_until("both containers", lambda: len(containers(project)) == 2)
        visitors.await_more(10)
        assert site.ok("unit", "exec", "editions-web", "--", "sh", "-c", "echo $ARGOSY_MACHINE").strip() == source
        opening = ("unit", "exec", "--machine", target, "editions-web", "--", "touch", "/tmp/go")
        wait_until("the new container to run", lambda: site.argosy(*opening).returncode == 0)
        wait_until("the old container to go", lambda: old not in containers(project))
    assert project.machines()["web"] == target
