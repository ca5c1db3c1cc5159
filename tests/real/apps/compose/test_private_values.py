"""A real container gets its private values, its secret's mode and its user as under Compose."""

from __future__ import annotations

from pathlib import Path

import pytest

from .... import docker_compose
from ...network import images
from ...network.site import missing, running_site
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

VALUE = "sk-live-4471"


def test_private_values_reach_only_the_container(tmp_path: Path) -> None:
    docker_compose.program()
    with running_site(tmp_path, 1, 0) as site:
        project = Project(site, "private", IMAGE=images.MUSL, STRIPE_SK=VALUE)
        (project.folder / "master.txt").touch(mode=0o600)
        (project.folder / "master.txt").write_text("for the entrypoint")
        project.deploy(OWN_UID="5", OWN_GID="6")
        facts = "echo $STRIPE_SK $(id -u) $(stat -c '%a %u' /run/secrets/master)"
        assert project.read("web", facts) == f"{VALUE} 5 600 5"
        assert VALUE not in site.ok("unit", "cat", "private-web")
        logs = [path for path in (site.folder / "h1/raft").rglob("*") if path.is_file()]
        assert logs and not any(VALUE.encode() in path.read_bytes() for path in logs)

        assert "would become root" in project.run(1, "deploy", OWN_UID="", OWN_GID="")
        project.deploy("--accept", "root-user", OWN_UID="", OWN_GID="")
        assert project.read("web", facts) == f"{VALUE} 0 600 0"
