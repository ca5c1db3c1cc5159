"""The blocks of the manual that name this file, run as they are written on two machines with Docker.

The reader works on the first machine, in a copy of an example's folder.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from ... import docker_compose
from ...manual import PAGES, ROOT, Command, commands
from ..cluster import argosy_command, environment
from ..network.site import Site, missing
from . import stock_images
from .backups import PASSWORD, site_with
from .project import RELEASE_S
from .stock_images import DJANGO, NGINX, POSTGRES, REDIS

THIS_FILE = str(Path(__file__).relative_to(ROOT))
#: The guides that use ``examples/shop``.  Each one continues where the previous one has ended.
SHOP_GUIDES = (
    "existing-data",
    "everyday",
    "failed-release",
    "logs",
    "events",
    "application-backups",
    "backup-repositories",
    "volume-backups",
    "restore-database",
    "volumes",
    "images",
    "files",
    "doctor",
    "production",
    "secrets",
)
LEDGER_GUIDE = "point-in-time-recovery"
WITH_PGBACKREST = replace(POSTGRES, packages=f"{POSTGRES.packages} pgbackrest")
#: The reader's own files.  The domain is below ``localhost``, so no resolver has to know it.
FILES = {".env": "DB_PASSWORD=first-password\nSECRET_KEY=key-of-django\n", "password": PASSWORD}
#: The password that the reader types at psql's prompts, and writes into ``.env``.
NEW_PASSWORD = "second-password"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    if reason := missing():
        pytest.skip(reason)
    with site_with(tmp_path_factory.mktemp("guides"), WITH_PGBACKREST, REDIS, NGINX) as made:
        (plugins := made.folder / "docker/cli-plugins").mkdir(parents=True)
        (plugins / "docker-compose").symlink_to(docker_compose.program())
        for example in ("shop", "ledger"):
            shutil.copytree(ROOT / "examples" / example, made.folder / example)
            for name, text in FILES.items():
                (made.folder / example / name).write_text(text)
        yield made


def run(site: Site, example: str, command: Command) -> str:
    """The output of a command, which must exit as the page says."""
    variables = environment(
        site.folder,
        ARGOSY_CONTEXT=str(site.folder / "h1/context.toml"),
        DOCKER_HOST="unix:///run/docker.sock",
        DOCKER_CONFIG=str(site.folder / "docker"),
        EDITOR=f"sed -i s/first-password/{NEW_PASSWORD}/",
    )
    text = command.text.replace("/mnt/backups", str(site.folder / "backups"))
    script = f'argosy() {{ {argosy_command()} --timeout={RELEASE_S} "$@"; }}; cd {example} && {text}'
    done = subprocess.run(
        site[1].command("bash", "-o", "pipefail", "-c", script),
        env=variables,
        input=f"{NEW_PASSWORD}\n" * 2 if r"\password" in text else "",
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
        timeout=RELEASE_S,
        check=False,
    )
    assert done.returncode == command.status, f"line {command.line}: {command.text}: {done.stdout}"
    return done.stdout


def follow(site: Site, example: str, guide: str) -> list[str]:
    """The output of each command of a guide."""
    page = ROOT / "docs" / "guides" / f"{guide}.md"
    return [run(site, example, command) for command in commands(page) if command.tested_by == THIS_FILE]


@pytest.mark.thorough
def test_a_dropped_table_returns_with_the_rows_written_after_the_base_backup(site: Site) -> None:
    assert follow(site, "ledger", LEDGER_GUIDE)[-1].split() == ["1000"]
    run(site, "ledger", Command(0, "", "argosy app exec -u postgres ledger db pgbackrest check"))
    site.ok("app", "remove", "ledger", "--volumes")


@pytest.mark.thorough
@pytest.mark.timeout(1800)
def test_the_guides_work_with_the_shop(site: Site) -> None:
    stock_images.load(site[1].engine(), DJANGO)
    run(site, "shop", Command(0, "", "argosy ingress enable && docker compose up --detach"))
    for guide in SHOP_GUIDES:
        follow(site, "shop", guide)
    job = (ROOT / "docs/guides/ci.md").read_text().partition("```bash\n")[2].partition("```")[0]
    grant = "argosy access grant ci --role operator --app shop && DEPLOY_CONTEXT=$(cat ci.toml)"
    run(site, "shop", Command(0, "", f"{grant} && {job}"))
    assert site.json("app", "status", "shop")["state"] == "running"


def test_every_page_that_names_this_file_is_run() -> None:
    named = {page.stem for page in PAGES for command in commands(page) if command.tested_by == THIS_FILE}
    assert named == {*SHOP_GUIDES, LEDGER_GUIDE}
