"""Real Traefik follows its routes in the store, from a container on an agent."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Iterator

import pytest

from ... import conda
from ...waiting import wait_until
from ..network.site import missing
from .data.backups import site_with
from .project import Project
from .stock_images import NGINX
from .test_store_access import LOCK, Client

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    traefik = conda.program("traefik", "traefik>=3", "traefik").resolve()
    with site_with(tmp_path_factory.mktemp("traefik"), NGINX) as site:
        project = Project(site, "traefik-routes", TRAEFIK=str(traefik))
        assert "has widened '/tenants/${STAGE} read' to '/tenants/ read'" in project.deploy()
        yield project


def test_traefik_follows_a_route_and_its_change(project: Project) -> None:
    web = Client(project, "web")
    proxy = Client(project, "proxy")
    containers = project.containers()

    def statuses() -> list[int]:
        return [proxy.status(path, endpoint="http://127.0.0.1") for path in ("/one", "/two")]

    assert web.etcdctl("put", "traefik/http/services/web/loadbalancer/servers/0/url", "http://web") == "OK\n"
    assert web.etcdctl("put", "traefik/http/routers/web/service", "web") == "OK\n"
    assert web.etcdctl("put", "traefik/http/routers/web/rule", "Path(`/one`)") == "OK\n"
    wait_until("the route", lambda: statuses() == [200, 404])
    assert web.etcdctl("put", "traefik/http/routers/web/rule", "Path(`/two`)") == "OK\n"
    wait_until("the changed route", lambda: statuses() == [404, 200])
    assert proxy.run("curl", "-s", "http://127.0.0.1/two").stdout == "two\n"
    assert project.containers() == containers


def test_a_refusal_names_the_keys_of_the_service(project: Project) -> None:
    proxy = Client(project, "proxy")
    answers = [proxy.etcdctl(*call.split()) for call in ("put traefik/a b", "get /traefik", "watch --prefix traefi")]
    answers.append(proxy.run("curl", "-s", "http://127.0.0.1:14001/v2/keys/traefik").stdout)
    assert all("this one has traefik read prefix" in answer for answer in answers), answers
    assert "this one has traefik/ write, / write" in Client(project, "web").etcdctl("get", "--prefix", "traefik")
    assert "is healthy" in proxy.etcdctl("endpoint", "health")


def test_the_widest_prefix_reaches_neither_argosys_keys_nor_the_reboot_lock(project: Project) -> None:
    web = Client(project, "web")
    assert web.etcdctl("put", "/visible", "yes") == "OK\n"
    listed = web.etcdctl("get", "--prefix", "--keys-only", "/")
    assert "/visible" in listed and "/_argosy" not in listed
    calls = ["get --prefix /_argosy/", "put /_argosy/a b", f"put {LOCK} x", "del --prefix /", "del --prefix /coreos"]
    answers = {call: web.etcdctl(*call.split()) for call in calls}
    assert all("permission denied" in answer for answer in answers.values()), answers
    put = {"request_put": {"key": b64encode(LOCK.encode()).decode()}}
    assert web.status("/v3/kv/txn", "-d", json.dumps({"success": [put]})) == 403
    assert web.status(f"/v2/keys{LOCK}", "-XPUT", "-dvalue={}") in (401, 403)
