"""Logins expire, manifests are deleted and children run out of memory, with a real registry and both image stores."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass

import pytest

from ...waiting import wait_until
from ..cluster import argosy_command, environment
from ..distribution import HOST, PASSWORD, Distribution, distribution
from ..network import images
from ..network.machine import CONTAINERD, INSTALLED
from ..network.site import Site, missing, running_site
from .project import Project

_MISSING = missing()
pytestmark = [pytest.mark.thorough, pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]
SERVICE = "init: true, command: sleep 99999, restart: unless-stopped, deploy: {update_config: {monitor: 1s}}"


@dataclass
class Office:
    site: Site
    registry: Distribution

    def publish(self, team: str, version: int) -> str:
        """Push a team's ``latest``, of which the machine keeps no copy; returns the digest."""
        changes = [f"ENV VERSION={team}-{version}"]
        with closing(self.site[1].engine()) as engine:
            engine.import_image_from_data(images.archive(images.MUSL), repository="draft", changes=changes)
            digest = self.registry.push("draft", f"{team}/web:latest")
            engine.remove_image("draft")
        return digest

    def log_in(self, team: str) -> None:
        words = ("registry", "login", f"{HOST}/{team}", f"--username={team}", "--password-stdin")
        variables = environment(self.site.folder, ARGOSY_CONTEXT=str(self.site.folder / "h1/context.toml"))
        command = self.site.client.command(argosy_command(), *words)
        subprocess.run(command, input=PASSWORD.encode(), env=variables, check=True)

    def project(self, name: str, service: str = "") -> Project:
        project = Project(self.site, "cache", name)
        service = service or f"image: '{HOST}/{name}/web:latest', {SERVICE}"
        (project.folder / "compose.yaml").write_text(f"services:\n  web: {{{service}}}\n")
        return project


@pytest.fixture(scope="module", params=[INSTALLED, CONTAINERD])
def office(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Office]:
    folder = tmp_path_factory.mktemp("registries")
    with (
        running_site(folder, 1, 0, request.param) as site,
        distribution(site[1], folder / "registry", True) as registry,
    ):
        yield Office(site, registry)


def test_an_expired_login_fails_the_deployments_of_its_own_path(office: Office) -> None:
    office.registry.admit("red", "blue")
    for team in ("red", "blue"):
        office.publish(team, 1)
        office.log_in(team)
    red, blue = office.project("red"), office.project("blue")
    blue.deploy()
    office.publish("blue", 2)
    office.registry.admit("red")
    assert "argosy registry login" in blue.run(1, "deploy", "--pull")
    red.deploy("--pull")
    assert [one.read("web", "echo $VERSION") for one in (red, blue)] == ["red-1", "blue-1"]
    office.registry.admit("blue")
    blue.deploy("--pull")
    assert blue.read("web", "echo $VERSION") == "blue-2"


def test_the_doctors_advice_replaces_an_image_that_the_registry_has_deleted(office: Office) -> None:
    site, green = office.site, office.project("green")
    office.registry.admit("green")
    office.log_in("green")
    old = office.publish("green", 1)
    green.deploy()
    office.publish("green", 2)
    assert office.registry.request("DELETE", f"green/web/manifests/{old}")
    green.run(0, "stop")
    with closing(site[1].engine()) as engine:
        engine.prune_containers()
        engine.remove_image(f"{HOST}/green/web@{old}", force=True)
    green.run(0, "start", "--no-block")
    wait_until("the advice", lambda: "--name green --pull" in site.argosy("doctor").stdout, look_s=2.0)
    assert "deploy with --pull" in green.run(1, "deploy")
    green.deploy("--pull")
    assert green.read("web", "echo $VERSION") == "green-2"


def test_a_job_that_outlives_a_child_without_memory_runs_once(office: Office) -> None:
    script = "dd if=/dev/zero of=/dev/null bs=200M count=1; echo worker $$?"
    limits = "restart: on-failure, mem_limit: 32m, memswap_limit: 32m"
    job = office.project("import", f"image: '{images.MUSL}', {limits}, command: [sh, -c, '{script}']")
    job.deploy()
    wait_until("its end", lambda: job.status()["services"][0]["state"] == "completed", look_s=1.0)
    assert job.run(0, "logs").count("worker 137") == 1
