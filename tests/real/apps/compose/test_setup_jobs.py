"""A job prepares a replaced service again, as it does after ``docker compose up``."""

from __future__ import annotations

from pathlib import Path

import pytest

from .... import docker_compose
from ....waiting import wait_until
from ...network.site import ENGINE, missing, running_site
from ..project import RELEASE_S, Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING), pytest.mark.timeout(1800)]

TOPIC = "cat /www/orders"


def test_the_topic_is_there_after_each_release_and_a_rollback_names_the_job(tmp_path: Path) -> None:
    program = str(docker_compose.program())
    with running_site(tmp_path, 1, 0) as site:
        site.client.start_engine(ENGINE)
        project = Project(site, "prepared")

        def compose(*words: str) -> str:
            variables = [f"{name}={value}" for name, value in project.variables.items()]
            command = ("env", "DOCKER_HOST=unix:///run/docker.sock", *variables, program)
            return site.client.ok(*command, "--project-directory", str(project.folder), *words, seconds=RELEASE_S)

        def release(level: str, **variables: str) -> str:
            output = project.deploy(LEVEL=level, **variables)
            compose("up", "--detach")
            assert project.read("broker", TOPIC) == compose("exec", "-T", "broker", "sh", "-c", TOPIC).strip() == level
            return output

        release("info")
        app = project.containers()["app"]
        assert "setup runs after broker, because broker starts without its data" in release("debug")
        assert "deploy that first" not in release("trace", FOLLOWS="true")
        assert project.containers()["app"] == app

        assert "'argosy unit restart prepared-setup.service'" in project.run(0, "rollback")
        assert project.shell("broker", TOPIC).returncode
        site.ok("--timeout", "150", "unit", "restart", "prepared-setup.service")
        wait_until("the topic", lambda: project.read("broker", TOPIC) == "debug")
        compose("down")
