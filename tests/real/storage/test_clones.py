"""``app clone`` with PostgreSQL on a block volume of Ceph, and uploads on a shared one."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from ..apps.billing import app, clone_under_load, deploy, remove_clone
from ..network.site import Site
from .album import prepare
from .site import ceph_config, missing, storage_site

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(bool(missing()), reason=missing())]


def rbd(site: Site, *words: str) -> Any:
    return json.loads(site[1].ok("rbd", "-c", str(ceph_config(site, 1)), "--pool=volumes", "--format=json", *words))


def test_a_clone_shares_the_blocks_of_its_source_and_leaves_nothing_behind(tmp_path: Path) -> None:
    with storage_site(tmp_path, size="2G", network="routes") as site:
        prepare(site)
        billing = deploy(site, UPLOADS="shared")
        originals = rbd(site, "ls")
        (original,) = (one for one in originals if one.startswith("billing.rows"))
        clone_under_load(billing)
        (image,) = (one for one in rbd(site, "ls") if one.startswith("trial.rows"))
        assert rbd(site, "info", image)["parent"]["image"] == original
        kinds = {row["volume"]: row["kind"] for row in site.json("volume", "list")}
        assert (kinds["trial.rows"], kinds["trial.uploads"]) == ("block", "shared")
        remove_clone(billing, "trial")
        assert (rbd(site, "ls"), rbd(site, "snap", "ls", "--all", original)) == (originals, [])

        billing.run(0, "backup", str(tmp_path / "repository"))
        app(site, "clone", "billing", "yesterday", "--from-backup=latest")
        assert app(site, "exec", "yesterday", "web", "cat", "/uploads/file", "/archive/file") == "uploaded"
        remove_clone(billing, "yesterday")
