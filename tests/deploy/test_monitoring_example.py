"""``examples/monitoring`` on machines with Docker, with Debian's Prometheus in an image.

Neither Debian nor conda-forge has Grafana.  Its container runs a stand-in, so only its files and its path to Prometheus
are tested.  The tests build on each other.
"""

from __future__ import annotations

import json
import math
import time
from collections.abc import Iterator
from contextlib import closing
from urllib.parse import urlencode

import pytest
import yaml

from argosy.cli import examples

from ..real.apps import stock_images
from ..real.apps.data.backups import PASSWORD, problems, set_password
from ..real.apps.project import RELEASE_S, Project
from ..real.apps.stock_images import Image
from ..real.network import clients
from ..real.network.machine import Machine
from ..real.network.site import ENGINE, Site, missing
from ..waiting import wait_until
from .dashboards import INTERNALS, SITES, filled, queries_of
from .prometheus import RULES, Vector

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

EXAMPLE = examples.folder() / "monitoring"
SERVICES = yaml.safe_load((EXAMPLE / "compose.yaml").read_text())["services"]
PROMETHEUS = Image(
    SERVICES["prometheus"]["image"],
    "prometheus",
    {"User": "server", "Volumes": {"/prometheus": {}}, "ExposedPorts": {"9090/tcp": {}}},
    folders=("prometheus",),
    entrypoint='exec prometheus "$@"',
)
GRAFANA = Image(
    SERVICES["grafana"]["image"],
    "busybox",
    {"User": "server"},
    folders=("var/lib/grafana",),
    entrypoint="cd /var/lib/grafana; mkdir -p api; touch api/health; exec httpd -f -p 3000",
)
BUSYBOX = Image("busybox:1", "busybox")
SCRAPE = ("wget", "-qO-", "http://_machine.internal:9701/health")


class Monitoring(Project):
    """The example, with shorter intervals."""

    def __init__(self, site: Site) -> None:
        super().__init__(site, str(EXAMPLE), "monitoring")
        (self.folder / "alerts.yml").unlink()
        (self.folder / "alerts.yml").symlink_to(RULES)  # as in the source tree
        config = self.folder / "prometheus.yml"
        config.write_text(config.read_text().replace("15s", "5s"))
        assert "choose a password" in self.run(2, "deploy")
        self.deploy(GRAFANA_PASSWORD="password-of-grafana")
        self._address = site.address_of("monitoring-prometheus")

    def query(self, expression: str) -> Vector:
        _, text = curl(self.site[1], f"{self._address}:9090/api/v1/query?{urlencode({'query': expression})}")
        answer = json.loads(text)
        assert answer["status"] == "success", (expression, answer)
        return list(answer["data"]["result"])

    def await_value(self, expression: str) -> float:
        def finite() -> list[float]:
            return list(filter(math.isfinite, (float(one["value"][1]) for one in self.query(expression))))

        return wait_until(expression, finite, RELEASE_S)[0]


def curl(machine: Machine, url: str, *options: str) -> tuple[int, str]:
    """Return the status, which is 0 without a response, and the body."""
    text = machine.run(
        "curl", "-s", "--noproxy", "*", "--connect-timeout", "5", "-w", "%{http_code}", url, *options
    ).stdout
    return int(text[-3:]), text[:-3]


def visit(site: Site, host: str, has_tls: bool = False) -> int:
    with closing(
        clients.connect(site.client.process, site[1].address, host, site.trust() if has_tls else None)
    ) as link:
        link.request("GET", "/")
        with link.getresponse() as response:
            return response.status


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """A cluster of h1, and the machine h2, which has not joined it."""
    made = Site(tmp_path_factory.mktemp("monitoring"), 2, ENGINE)
    try:
        made.open()
        stock_images.load(made[1].engine(), PROMETHEUS, GRAFANA, BUSYBOX)
        stock_images.load(made[2].engine(), BUSYBOX)
        made.found()
        set_password(made, PASSWORD)
        made.ok("ingress", "enable", "--floating-address", "10.77.0.100")
        yield made
    finally:
        made.stop()


@pytest.fixture(scope="module")
def monitoring(site: Site) -> Monitoring:
    return Monitoring(site)


@pytest.fixture(scope="module")
def kiosk(site: Site) -> Project:
    return Project(site, "kiosk")


def test_the_example_finds_the_cluster_once_its_listener_is_on(site: Site, monitoring: Monitoring) -> None:
    assert "refused" in site.inside("monitoring-prometheus", *SCRAPE).stderr
    site.ok("cluster", "metrics", "on")
    monitoring.await_value('up{instance="h1"} == 1')
    [source] = yaml.safe_load(monitoring.read("grafana", "cat /etc/grafana/provisioning/datasources/*"))["datasources"]
    assert "success" in monitoring.read("grafana", f"wget -qO- {source['url']}/api/v1/query?query=up")
    assert monitoring.read("grafana", "cat $GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH") == SITES.read_text().strip()
    assert "->" not in site[1].run("docker", "ps", "--format", "{{.Ports}}").stdout


def test_a_site_without_a_check_answers_when_its_release_is_live(site: Site, kiosk: Project) -> None:
    with kiosk.start("deploy", "--verbose") as deployment:
        assert deployment.stdout is not None
        assert any("nothing listens at port 80" in line for line in deployment.stdout)
        kiosk.read("late", "touch /tmp/ready")
        assert "is live" in deployment.stdout.read()
    assert visit(site, "late.test") == 200


def test_a_new_machine_is_scraped_through_its_firewall(site: Site, monitoring: Monitoring) -> None:
    assert not site[2].run("iptables", "-A", "INPUT", "-p", "tcp", "--dport", "9701", "-j", "DROP").returncode
    site.join(2, "agent", "--client-tls", f"{site[2].address}:4443")
    monitoring.await_value('up{instance="h2"} == 1')
    addresses = [target["private"] for target in site.json("cluster", "metrics")["targets"]]
    for address in addresses:
        assert [group["targets"][0] for group in json.loads(curl(site[1], f"{address}/targets")[1])] == addresses
        assert curl(site[1], f"{address}/health")[0] == 200
        assert curl(site[1], f"{address}/v2/keys/config", "-XPUT", "-dvalue=changed")[0] == 404
    assert problems(site)["open-keys"]["reason"].endswith(f"open on h2 at {site[2].address}:4443")


def test_other_machines_reach_the_listener_only_if_they_are_allowed(site: Site) -> None:
    private = site.json("cluster", "metrics")["targets"][0]["private"]
    external = f"{site[1].address}:9701"
    assert not site.client.run("ip", "route", "add", private.partition(":")[0], "via", site[1].address).returncode
    assert [curl(site.client, f"{address}/metrics")[0] for address in (private, external)] == [0, 0]
    site.ok("cluster", "metrics", "on", "--allow", site.client.address)
    wait_until("the listener", lambda: external in curl(site.client, f"{external}/targets")[1])
    assert curl(site[2], f"{external}/metrics")[0] == 0


def test_a_broken_site_and_a_stopped_backup_fire_and_resolve(
    site: Site, monitoring: Monitoring, kiosk: Project
) -> None:
    firing = 'ALERTS{alertname="ArgosyProblem", alertstate="firing", app="kiosk", kind=~"route-down|backup-overdue"}'
    backup = 'argosy_app_backup_timestamp_seconds{app="kiosk"}'
    assert monitoring.await_value(backup) == 0
    began = time.time()
    kiosk.run(0, "backup", str(site.folder / "repository"), "--every", "minutely")
    monitoring.await_value(f"{backup} > {began}")
    assert not monitoring.query(firing)

    site.ok("unit", "stop", "backup.kiosk.timer")
    kiosk.read("web", "touch /tmp/broken")
    monitoring.await_value(f"count(count by (kind) ({firing})) == 2")
    assert (visit(site, "kiosk.test"), visit(site, "lenient.test", has_tls=True)) == (503, 200)
    assert monitoring.await_value('argosy_app_instances_wanted - argosy_app_instances_healthy{app="kiosk"}') == 1

    kiosk.read("web", "rm /tmp/broken")
    site.ok("unit", "start", "backup.kiosk.timer")
    monitoring.await_value(f"absent({firing})")
    assert visit(site, "kiosk.test") == 200


def test_a_clone_cannot_reach_the_listener(site: Site, monitoring: Monitoring, kiosk: Project) -> None:
    kiosk.run(0, "clone", "trial", "--from-backup=latest")
    assert site.inside("kiosk-web", *SCRAPE).returncode == 0
    assert "refused" in site.inside("trial-web", *SCRAPE).stderr
    monitoring.await_value('argosy_clone_service{service="trial-web"}')
    assert not monitoring.query('argosy_app_state{app="trial"}')


def test_every_query_of_the_dashboards_runs(site: Site, monitoring: Monitoring) -> None:
    """``test_prometheus.py`` checks that those of the internals find data."""
    cluster = monitoring.query("argosy_raft_term")[0]["metric"]["cluster"]
    counted = 'increase(argosy_ingress_response_seconds_count{route="kiosk.test"}[5m]) > 0'
    wait_until("response times", lambda: visit(site, "kiosk.test") and monitoring.query(counted))
    for query in queries_of(SITES):
        monitoring.await_value(filled(query, cluster, "5m").removesuffix(" > 0"))
    for query in (*queries_of(SITES), *queries_of(INTERNALS)):
        monitoring.query(filled(query, cluster, "5m"))
