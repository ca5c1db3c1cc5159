"""PostgreSQL's volume changes hands while a client writes, and keeps every row that was acknowledged."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from .... import docker_compose
from ...network.site import missing, running_site
from .. import stock_images
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

BROKEN = """services:
  broken:
    image: localhost/postgres:15
    command: ["false"]
    depends_on: [app]
"""


def check_rows(project: Project, database: str) -> None:
    """The client writes again, no row is missing, and the server found its files shut down cleanly."""
    count = int(project.read("app", "wc -l < /log/acked"))
    acknowledged = project.read("app", f"test $(wc -l < /log/acked) -gt {count + 5} && cat /log/acked").split()
    assert set(acknowledged) <= set(project.read("app", "psql -Atc 'select n from t'").split())
    log = project.site.ok("unit", "logs", "--lines=1000", f"ledger-{database}")
    assert "database system was shut down" in log and "was interrupted" not in log and "PANIC" not in log


def test_a_database_is_renamed_replicated_split_and_rolled_back(tmp_path: Path) -> None:
    docker_compose.program()
    with running_site(tmp_path, 1, 0) as site:
        with closing(site[1].engine()) as engine:
            stock_images.load(engine, stock_images.POSTGRES)
        project = Project(site, "ledger")
        file = project.folder / "compose.yaml"
        first = file.read_text()
        renamed = first.replace("store", "base")
        project.deploy()
        check_rows(project, "store")

        file.write_text(renamed.replace("services:\n", BROKEN))
        assert "release 2 was rolled back" in project.run(1, "deploy")
        check_rows(project, "store")

        file.write_text(renamed)
        output = project.deploy()
        assert "ledger-store.service stops before ledger-base.service starts" in output
        check_rows(project, "base")

        file.write_text(renamed.replace("  base:\n", "  base:\n    deploy: {replicas: 1}\n"))
        project.deploy()
        check_rows(project, "base@1")
        project.run(0, "rollback")
        check_rows(project, "base")

        stays = renamed.partition("  app:")[0].replace('"data:', '"spare:').replace("ledger", "unknown-to-app")
        file.write_text(first.replace("services:\n", stays))
        project.deploy()
        check_rows(project, "store")
        assert set(project.containers()) == {"app", "base", "store"}
