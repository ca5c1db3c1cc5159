"""The guide to point-in-time recovery, run as it is written with PostgreSQL and pgBackRest."""

from __future__ import annotations

import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from ... import docker_compose
from ...manual import ROOT, commands
from ..cluster import argosy_command, environment
from ..network.site import Site, missing, running_site
from . import stock_images
from .project import RELEASE_S
from .stock_images import POSTGRES

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

GUIDE = ROOT / "docs/guides/point-in-time-recovery.md"
WITH_PGBACKREST = replace(POSTGRES, packages=f"{POSTGRES.packages} pgbackrest")


def run(site: Site, text: str) -> str:
    """The output of a shell command in the example's folder, on the machine whose engine builds the image."""
    variables = environment(
        site.folder,
        ARGOSY_CONTEXT=str(site.folder / "h1/context.toml"),
        ARGOSY_COMPOSE=str(docker_compose.program()),
        DOCKER_HOST="unix:///run/docker.sock",
        DOCKER_CONFIG=str(site.folder / "docker"),
    )
    script = f'argosy() {{ {argosy_command()} --timeout={RELEASE_S} "$@"; }}; cd ledger && {text}'
    done = subprocess.run(
        site[1].command("bash", "-o", "pipefail", "-c", script),
        env=variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=RELEASE_S,
        check=False,
    )
    assert done.returncode == 0, f"{text}: {done.stdout}{done.stderr}"
    return done.stdout


def test_a_dropped_table_returns_with_the_rows_written_after_the_base_backup(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "examples/ledger", tmp_path / "ledger")
    (tmp_path / "ledger/.env").write_text("DB_PASSWORD=first-password\n")
    with running_site(tmp_path) as site:
        for machine in site.machines.values():
            stock_images.load(machine.engine(), WITH_PGBACKREST)
        outputs = [run(site, command.text) for command in commands(GUIDE)]
        assert outputs[-1].split() == ["1000"]
        run(site, "argosy app exec -u postgres ledger db pgbackrest check")  # the new timeline is archived, too
