"""``app clone`` with PostgreSQL on local volumes: of the present data, and of a backup."""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from copy import copy
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import argosy_command, environment
from ..network.machine import child_of
from ..network.site import missing
from .billing import app, clone_under_load, deploy, remove_clone, sql
from .data.backups import site_with
from .project import RELEASE_S, Project
from .stock_images import POSTGRES

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


@pytest.fixture(scope="module")
def billing(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    with site_with(tmp_path_factory.mktemp("clones"), POSTGRES, agents=0) as site:
        yield deploy(site)


def test_a_clone_has_the_data_takes_a_preview_and_stays_sealed(billing: Project) -> None:
    site, trial = billing.site, copy(billing)
    trial.name = "trial"
    site.client.spawn("busybox", "httpd", "-f", "-p", "2525", "-h", str(billing.folder))
    outside = f"busybox timeout 5 busybox wget -qO- http://{site.client.address}:2525/motto"
    assert billing.read("web", outside) == "shipped"
    assert "left out of the clone: published ports" in clone_under_load(billing)
    assert trial.shell("web", outside).returncode
    assert "could open the seal" in app(site, "exec", "--privileged", "trial", "web", "true", status=1)
    assert "clone of billing, expires in" in app(site, "list")

    preview = billing.run(0, "deploy", "--clone=trial", VERSION="2", MIGRATION="alter table invoices drop customer")
    changed = " ".join(line.partition(": ")[0] for line in preview.splitlines())
    assert "web" in changed and not re.search(r"\bdb\b", changed), preview
    assert trial.shell("web", outside).returncode
    assert sql(site, "billing", "select customer from invoices where id = 1") == "first"
    assert "ALTER TABLE" in app(site, "logs", "trial", "migrate")
    app(site, "cp", "trial", "web:/version", str(site.folder / "version"))
    assert (site.folder / "version").read_text() == "2\n"
    with trial.start("forward", "web", "0:80") as client, ExitStack() as stack:
        stack.callback(os.kill, child_of(client), signal.SIGTERM)
        port = re.search(r":(\d+)", client.stdout.readline())[1]
        assert "billing" in site.client.ok("curl", "--silent", "--noproxy", "*", f"http://127.0.0.1:{port}/")
    remove_clone(billing, "trial")


def test_the_guide_brings_back_one_file_and_one_table(billing: Project, tmp_path: Path) -> None:
    site = billing.site
    guide = (Path(__file__).parents[3] / "docs/guides/restoring.md").read_text()

    def follow(beginning: str) -> int:
        (line,) = re.findall(rf"`(argosy {beginning}[^`]*)`", guide)
        line = line.replace("shop", "billing").replace("--from-backup ID", "--from-backup latest")
        line = line.replace("argosy ", f"{argosy_command()} --timeout={RELEASE_S} ")
        variables = environment(site.folder, ARGOSY_CONTEXT=str(site.folder / "h1/context.toml"))
        return subprocess.call(site.client.command("sh", "-c", line), env=variables, stdin=subprocess.DEVNULL)

    billing.read("web", "cd /uploads; mkdir 2024; printf logo > 2024/logo.png; chmod 600 2024/*; chown -R 33:34 2024")
    sql(site, "billing", "create table members as select 'ann' as name")
    billing.run(0, "backup", str(tmp_path / "repository"))
    billing.read("web", "rm /uploads/2024/logo.png")
    assert follow("volume fetch") == 0
    assert billing.read("web", "cd /uploads/2024; stat -c %u:%g:%a logo.png; cat logo.png") == "33:34:600\nlogo"

    assert follow("app clone") == 0
    assert follow("app exec past") != 0, "a table that exists must not get its rows twice"
    assert sql(site, "billing", "select name from members") == "ann"
    sql(site, "billing", "drop table members")
    assert follow("app exec past") == follow("app remove past") == 0
    assert sql(site, "billing", "select name from members") == "ann"


def test_a_deleted_row_is_fetched_from_a_backup_and_a_damaged_one_says_so(billing: Project) -> None:
    site, repository = billing.site, billing.site.folder / "repository"
    billing.run(0, "backup", str(repository))
    sql(site, "billing", "update invoices set customer = 'lost' where id = 1")
    app(site, "clone", "billing", "yesterday", "--from-backup=latest")
    assert sql(site, "yesterday", "select customer from invoices where id = 1") == "first"
    assert app(site, "exec", "yesterday", "web", "cat", "/motto", "/uploads/file", "/archive/file") == "shippeduploaded"
    remove_clone(billing, "yesterday")
    sql(site, "billing", "update invoices set customer = 'first' where id = 1")

    max(repository.glob("data/*/*"), key=lambda path: path.stat().st_size).write_bytes(b"damaged")
    assert "it could not be made" in app(site, "clone", "billing", "yesterday", "--from-backup=latest", status=1)
    wait_until("its removal", lambda: site.json("app", "status", "yesterday")["state"] == "removed")
    remove_clone(billing, "yesterday")
