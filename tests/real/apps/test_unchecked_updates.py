"""With Docker: the comparison of a service without a health check, and an application that shares a network."""

from __future__ import annotations

import json

import pytest

from ...waiting import wait_until
from ..network.site import missing
from .project import Project
from .unchecked import PAGE, STRICT_PAGE, WebApp, site_with_registry

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with site_with_registry(tmp_path_factory.mktemp("unchecked"), has_ingress=True) as made:
        yield made


def test_services_that_share_a_network_are_cloned_and_backed_up(cluster):
    site, registry = cluster
    shop = Project(site, "pod", "shop", REGISTRY=registry.host)
    shop.deploy()
    assert "trial is running" in shop.run(0, "clone", "trial")
    shop.run(0, "backup", str(site.folder / "repository"))
    assert "partial" not in shop.run(0, "backups")
    said = shop.run(0, "backup", "--verify=now", "--test", "side", json.dumps(["busybox", "true"]))
    assert "is verified" in said and "pod" not in said


def test_a_page_that_fails_only_on_the_real_data_stops_an_update(cluster):
    app = WebApp(*cluster, "blog", has_data=True)
    app.publish(page=STRICT_PAGE)
    run = app.update()
    assert run["outcome"] == "failed" and "web answers blog.test with status 500" in run["reason"], run
    assert app.live_version() == 1


def test_visitors_get_the_maintenance_page_exactly_while_the_commands_say_so(cluster):
    site, _ = cluster
    app = WebApp(*cluster, "news")

    def visit():
        return site.client.ok("curl", "-si", "--noproxy", "*", "-H", "Host: news.test", f"http://{site[1].address}/")

    site.ok("app", "maintenance", "on", "news")
    assert " 503 " in (answer := visit()) and "retry-after: 60" in answer and "Down for maintenance" in answer
    site.ok("app", "maintenance", "off", "news")
    assert "welcome" in visit()
    app.publish(page=f"{PAGE}; echo second")
    assert "opens a maintenance window" in app.project.deploy("--pull", "--maintenance")
    assert "second" in visit()


def test_a_file_of_settings_renames_a_route_and_keeps_the_image(cluster):
    site, _ = cluster
    app, file = WebApp(*cluster, "wiki"), site.folder / "cluster.yaml"

    def visit(host):
        return site.client.ok("curl", "-si", "--noproxy", "*", "-H", f"Host: {host}", f"http://{site[1].address}/")

    app.publish(page=f"{PAGE}; echo second")
    file.write_text("applications: {wiki: {routes: ['web=docs.test,tls=none']}}")
    assert "docs.test leads to port 8080" in site.ok("cluster", "apply", str(file), "--allow", "takeover")
    wait_until("the new name", lambda: "welcome" in visit("docs.test"))
    wait_until("the end of the old name", lambda: "welcome" not in visit("wiki.test"))
    assert app.live_version() == 1
    assert "nothing to change" in site.ok("cluster", "apply", str(file), "--dry-run")
