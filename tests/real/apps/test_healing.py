"""A frozen web server is replaced if its user asks for that, and its successor may take long to recover."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from ... import docker_compose
from ...waiting import wait_until
from ..network import images
from ..network.site import missing, running_site
from .project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

FREEZE = "kill -STOP $(cat /data/pid)"


def test_a_hung_service_heals_and_is_not_disturbed_in_its_recovery(tmp_path: Path) -> None:
    docker_compose.program()
    with running_site(tmp_path, 1, 0) as site:
        project = Project(site, "hanging", IMAGE=images.MUSL)

        def troubles() -> str:
            return site.argosy("doctor").stdout

        project.deploy()
        project.read("web", FREEZE)
        wait_until("the advice", lambda: " --heal web" in troubles())
        assert "there is no such service" in project.run(2, "deploy", "--heal", "wbe")
        assert "is replaced when it becomes unhealthy" in project.deploy("--heal", "web")
        before = project.containers()
        project.deploy()
        assert project.containers() == before, "the option is stored"

        (machine,) = site.machines.values()
        with closing(machine.engine()) as engine:
            engine.pause(*before["web"])
            wait_until("the report of the pause", lambda: "was paused" in troubles())
            engine.unpause(*before["web"])
        wait_until("its end", lambda: "was paused" not in troubles())
        assert project.containers() == before

        project.read("web", f": > /data/dirty; : > /data/stops; {FREEZE}; : > /data/pid")
        wait_until("its successor", lambda: project.containers().get("web", before["web"]) != before["web"])
        recovering = project.containers()
        assert project.read("web", "cat /data/stops") == "graceful"
        wait_until("the report", lambda: "hanging-web.service is still starting" in troubles(), 300, look_s=10)
        project.read("web", "rm /data/dirty")
        assert project.read("client", "wget -qO- http://web/") == "hello"
        wait_until("its end", lambda: "is still starting" not in troubles())
        assert project.containers() == recovering == before | {"web": recovering["web"]}

        project.deploy("--no-heal", "web")
        assert "HealthOnFailure" not in site.ok("unit", "cat", "hanging-web")
