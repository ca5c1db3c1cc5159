"""The services that an earlier release has deployed have the names of their Compose file, without a restart."""

from __future__ import annotations

from pathlib import Path

import pytest

from ...previous import RELEASES
from ..apps.project import Project
from ..network.site import missing
from .older_site import older_site

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.timeout(900)]


@pytest.mark.parametrize("version", ["0.3.0", "0.11.0"])
def test_an_exact_name_selects_its_container_after_an_upgrade(tmp_path: Path, version: str) -> None:
    with older_site(tmp_path, RELEASES[version]) as site:
        project = Project(site, "spelled")
        project.deploy()
        containers = project.containers()
        site.upgrade()

        assert {row["service"] for row in project.status()["services"]} == {"shop_web", "db_old", "db-old"}
        project.await_log("shop_web", "started")
        for service in ("db_old", "db-old"):
            assert project.run(0, "exec", service, "--", "sh", "-c", "echo $WHO") == f"{service}\n"
        project.deploy()
        assert project.status()["release"] == 1
        assert project.containers() == containers
