"""All that Docker tells about a container, and all that it sees, is as under Compose, or has a reason."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Iterator

import pytest

from ....waiting import wait_until
from ...network.site import ENGINE, Site
from ..project import Project
from .reasons import unexplained
from .verdict import differences, lasting_differences
from .views import Containers, View, compose_on

pytestmark = [pytest.mark.timeout(1200)]

INSTANCES = 8


@pytest.fixture(scope="module")
def twins(site: Site) -> Iterator[Project]:
    project = Project(site, "twins")
    folder = shutil.copytree(project.folder, site.folder / "compose/twins")
    try:
        project.deploy()
        compose_on(site.client, folder, "up", "--wait")
        yield project
    finally:
        compose_on(site.client, folder, "down", "--volumes")
        project.run(0, "remove", "--volumes")


def look(side: Containers, instances: int = INSTANCES) -> View:
    def settled() -> View:
        view = side.whole_view() if side.count() == instances else {}
        return view if view and view["stored@1"]["State.Health.Status"] == "healthy" else {}

    return wait_until("all containers", settled)


def reboot(site: Site) -> None:
    site.cut_power(1)
    site.client.power_off()
    site.network.remove(site.client.name)
    site.network.add(site.client.name)
    site.client.power_on()
    site.client.start_engine(ENGINE)
    site.power_on(1)


def test_each_difference_from_compose_has_a_reason(site: Site, twins: Project) -> None:
    compose = Containers(site.client, twins.name)
    argosy = Containers(site[1], twins.name)
    compose.write(1)
    argosy.write(1)
    started = look(compose), look(argosy)
    compose_on(site.client, site.folder / "compose/twins", "restart")
    twins.run(0, "restart")
    restarted = look(compose), look(argosy)
    reboot(site)
    rebooted = look(compose, INSTANCES - 1), look(argosy)
    (site.folder / "views.json").write_text(json.dumps([started, restarted, rebooted], indent=1))

    found = differences(*started)
    found |= lasting_differences("restart", started, restarted)
    found |= lasting_differences("reboot", started, rebooted)
    assert not unexplained(found), f"see {site.folder}/views.json"
    assert len({view["hostname"] for view in started[1].values()}) == INSTANCES


def test_a_service_runs_after_docker_restart_and_is_not_healthy_after_docker_stop(site: Site, twins: Project) -> None:
    for service in ("plain", "stored", "plain"):
        machine, container = site.container(f"twins-{service}")
        name = twins.read(service, "hostname")
        since = f"--since={time.time():.6f}"
        machine.ok("docker", "restart", container)
        starts = ("docker", "events", since, "--until=0s", f"--filter=container={container}", "--filter=event=start")
        wait_until("a start by Docker and one by Argosy", lambda: len(machine.ok(*starts).splitlines()) == 2)
        assert twins.read("named", f"timeout 5 wget -qO- http://$(probe lookup {service})/hostname") == name
    wait_until("a healthy application", lambda: twins.status()["state"] == "running")

    site[1].ok("docker", "stop", site.container("twins-plain")[1])
    wait_until("the stop to show", lambda: twins.status()["detail"] == "twins-plain.service: stopped")
    twins.run(0, "restart", "plain")
