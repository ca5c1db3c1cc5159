"""With Docker: the comparison of a service without a health check, and an application that shares a network."""

from __future__ import annotations

import json

import pytest

from ..network.site import missing
from .project import Project
from .unchecked import STRICT_PAGE, WebApp, site_with_registry

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with site_with_registry(tmp_path_factory.mktemp("unchecked"), has_ingress=True) as made:
        yield made


@pytest.mark.thorough
def test_services_that_share_a_network_are_cloned_and_backed_up(cluster):
    site, registry = cluster
    shop = Project(site, "pod", "shop", REGISTRY=registry.host)
    shop.deploy()
    assert "trial is running" in shop.run(0, "clone", "trial")
    shop.run(0, "backup", str(site.folder / "repository"))
    assert "partial" not in shop.run(0, "backups")
    said = shop.run(0, "backup", "--verify=now", "--test", "side", json.dumps(["busybox", "true"]))
    assert "is verified" in said and "pod" not in said


@pytest.mark.thorough
def test_a_page_that_fails_only_on_the_real_data_stops_an_update(cluster):
    app = WebApp(*cluster, "blog", has_data=True)
    app.publish(page=STRICT_PAGE)
    run = app.update()
    assert run["outcome"] == "failed" and "web answers blog.test with status 500" in run["reason"], run
    assert app.live_version() == 1
