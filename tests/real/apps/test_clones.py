"""``app clone`` with PostgreSQL on local volumes: of the present data, and of a backup."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from copy import copy

import pytest

from ...waiting import wait_until
from ..network.machine import child_of
from ..network.site import missing
from .backups import site_with
from .billing import app, clone_under_load, deploy, remove_clone, sql
from .project import Project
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
