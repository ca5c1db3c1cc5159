"""The files of ``deploy/`` with Debian's real Prometheus and three real hosts.

Rules load, targets are up, and every query of the dashboard and of the rules finds data. No test waits for a fixed
time: a query is repeated until it has an answer or its deadline passes.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
import yaml

from argosy_core.rules.ingress.records import UNIT
from metrics.catalogue import CATALOGUE

from ..manual import ROOT, commands
from ..real.cluster import Cluster, Writer, port_offset
from ..waiting import PATIENCE_S, wait_until
from .dashboards import INTERNALS, SITES, filled, queries_of
from .prometheus import Prometheus, QueryError, check_rules, running

before_merge = pytest.mark.slow("It adds little to the merge check.")
DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
ROWS = ["Store", "Actors", "Transport", "Fleet", "Locks", "Processes", "Ingress", "Usage", "Replicated storage"]
#: Within this many seconds of the first scrape every query has data.
DATA_S = 25.0
#: Has data only after a unit was moved from a lost machine.
AFTER_A_LOSS = "argosy_scheduler_recovery_seconds_bucket"
#: Have data only with containers and memory limits.
#: ``tests/real/containers/test_container_units.py`` checks these metrics.
OF_CONTAINERS = re.compile(r"argosy_unit_(memory_limit|network)")
#: Metrics that the watched cluster lacks; test_storage_alerts.py has the rules of the storage.
ABSENT = re.compile(f"{OF_CONTAINERS.pattern}|argosy_storage_|argosy_clone_")
#: Alerts that depend on what else the machine of the tests does; other tests check them.
OF_THIS_MACHINE = {
    "ArgosyDiskFilling",
    "ArgosyMachineMemoryLow",
    "ArgosyMachineBusy",
    "ArgosyEventLoopHeld",
    "ArgosySlowSync",
}
#: The comparison that ends a line of a rule's expression.
COMPARISON = re.compile(r"\s*(?:==|!=|>=|<=|>|<)\s*-?[0-9.e]+$", re.IGNORECASE)
NAME = re.compile(r"\b((?:argosy|etcd|process)_[a-z0-9_]+|up)\b(?:\{([^}]*)\})?")

WEB = """
[Service]
ExecStart=/usr/bin/env python3 -m http.server --bind 127.0.0.1 ${PORT}
Restart=always

[X-Argosy]
Route=web.test
HealthCheck=http://:PORT/
HealthInterval=500ms
"""
SLEEPER = """
[Service]
ExecStart=/bin/sleep 100000
"""


def _needs(*programs: str) -> None:
    missing = [name for name in programs if not (shutil.which(name) or shutil.which(name, path="/usr/sbin"))]
    if missing:
        pytest.skip(f"{', '.join(missing)} missing; as root: apt-get install prometheus haproxy")


@before_merge
def test_promtool_accepts_configuration_and_rules() -> None:
    """The files as they are shipped, before anything runs."""
    _needs("promtool")
    for check in (["config", "prometheus.yml"], ["rules", "alerts.yml"]):
        done = subprocess.run(["promtool", "check", *check], cwd=DEPLOY, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def _alert_rules() -> list[dict[str, Any]]:
    groups = yaml.safe_load((DEPLOY / "alerts.yml").read_text())["groups"]
    return [rule for group in groups for rule in group["rules"]]


@before_merge
def test_a_voter_that_cannot_write_raises_alerts_and_lowers_the_margin(tmp_path: Path) -> None:
    """Of three voters, ``old`` has version 0.2.0, and the disk of ``full`` fills up after ten minutes."""
    _needs("promtool")
    of_all = {"raft_is_voter": 1, "raft_has_leader": 1, "raft_voters": 3, "raft_disk_full": 0}
    series = {(name, host): f"{value}x20" for name, value in of_all.items() for host in ("old", "new", "full")}
    series["machine_cannot_write", "new"] = "0x20"
    series["machine_cannot_write", "full"] = "0x10 1x10"
    firing = 'count by (alertname) (ALERTS{alertstate="firing"})'
    raised = [
        {"labels": f'{{alertname="Argosy{name}"}}', "value": 1} for name in ("MachineCannotWrite", "QuorumMarginLost")
    ]
    case = {
        "interval": "1m",
        "input_series": [
            {"series": f'argosy_{name}{{cluster="c", instance="{host}"}}', "values": values}
            for (name, host), values in series.items()
        ],
        "promql_expr_test": [
            {"expr": firing, "eval_time": "9m", "exp_samples": []},
            {"expr": firing, "eval_time": "15m", "exp_samples": raised},
        ],
    }
    check_rules(case, tmp_path)


@before_merge
def test_only_a_slow_disk_raises_an_alert(tmp_path: Path) -> None:
    _needs("promtool")
    buckets = {"fast": {"0.1": 999, "1": 1000, "+Inf": 1000}, "slow": {"0.1": 900, "1": 1000, "+Inf": 1000}}
    series = [
        {"series": f'argosy_raft_sync_seconds_bucket{{instance="{host}", le="{bound}"}}', "values": f"0+{syncs}x10"}
        for host, counts in buckets.items()
        for bound, syncs in counts.items()
    ]
    check = {
        "expr": 'count by (instance) (ALERTS{alertname="ArgosySlowSync", alertstate="firing"})',
        "eval_time": "10m",
        "exp_samples": [{"labels": '{instance="slow"}', "value": 1}],
    }
    check_rules({"interval": "1m", "input_series": series, "promql_expr_test": [check]}, tmp_path)


@before_merge
def test_only_recurring_long_turns_raise_an_alert(tmp_path: Path) -> None:
    _needs("promtool")
    series = {"once": "0.01x3 3x1 0.01x10", "often": "0.8x15"}
    case = {
        "interval": "1m",
        "input_series": [
            {"series": f'argosy_loop_longest_turn_seconds{{instance="{host}"}}', "values": values}
            for host, values in series.items()
        ],
        "promql_expr_test": [
            {
                "expr": 'count by (instance) (ALERTS{alertname="ArgosyEventLoopHeld", alertstate="firing"})',
                "eval_time": "6m",
                "exp_samples": [{"labels": '{instance="often"}', "value": 1}],
            }
        ],
    }
    check_rules(case, tmp_path)


@before_merge
def test_a_route_that_fails_raises_an_alert_but_one_error_on_a_quiet_route_does_not(tmp_path: Path) -> None:
    _needs("promtool")
    series = {("busy", "2xx"): "0+540x20", ("busy", "5xx"): "0+60x20", ("quiet", "2xx"): "0x20"}
    series["quiet", "5xx"] = "0x5 1x2 2x12"
    case = {
        "interval": "1m",
        "input_series": [
            {
                "series": f'argosy_ingress_requests_total{{cluster="c", route="{route}", code="{code}"}}',
                "values": values,
            }
            for (route, code), values in series.items()
        ],
        "promql_expr_test": [
            {
                "expr": 'count by (route) (ALERTS{alertname="ArgosyRouteErrors"})',
                "eval_time": "10m",
                "exp_samples": [{"labels": '{route="busy"}', "value": 1}],
            }
        ],
    }
    check_rules(case, tmp_path)


def _bare(expression: str) -> list[str]:
    """The sides of an alert's expression, each without the comparison that ends it."""
    sides = re.split(r"^\s*(?:and|or|unless)(?: on \(.*\))?\s*$", expression, flags=re.MULTILINE)
    return [COMPARISON.sub("", side.strip()) for side in sides]


@before_merge
def test_every_alert_has_a_threshold_and_an_explanation() -> None:
    """One comparison ends each side; summary and description are there; no name is used twice."""
    rules = _alert_rules()
    names = [rule["alert"] for rule in rules]
    assert len(names) == len(set(names))
    for rule in rules:
        assert rule["labels"]["severity"] in ("critical", "warning", "{{ $labels.severity }}")
        assert set(rule["annotations"]) == {"summary", "description"}
        for side in re.split(r"^\s*and\s*$", rule["expr"], flags=re.MULTILINE):
            assert COMPARISON.search(side.strip()), f"{rule['alert']}: {side!r} ends in no comparison"


@before_merge
def test_the_dashboard_of_sites_uses_only_metrics_that_exist() -> None:
    """``test_monitoring_example.py`` runs its queries."""
    used = {re.sub("_(total|bucket)$", "", name) for query in queries_of(SITES) for name, _ in NAME.findall(query)}
    assert used and used <= CATALOGUE.keys()


@before_merge
@pytest.mark.parametrize(
    ("dashboard", "variables", "rows"),
    [(INTERNALS, ["instance"], ROWS), (SITES, [], ["Are my sites up, fast and backed up?", "Up", "Fast", "Backed up"])],
    ids=["internals", "sites"],
)
def test_the_dashboard_is_well_formed(dashboard: Path, variables: list[str], rows: list[str]) -> None:
    """What Grafana relies on: ids, one grid without overlaps, the data source by variable."""
    board = json.loads(dashboard.read_text())
    assert [v["name"] for v in board["templating"]["list"]] == ["datasource", "cluster", *variables]
    assert board["schemaVersion"] >= 36
    panels = board["panels"]
    assert [panel["title"] for panel in panels if panel["type"] == "row"] == rows
    ids = [panel["id"] for panel in panels]
    assert len(ids) == len(set(ids))
    taken: dict[tuple[int, int], str] = {}
    for panel in panels:
        grid = panel["gridPos"]
        assert grid["x"] + grid["w"] <= 24, panel["title"]
        for x in range(grid["x"], grid["x"] + grid["w"]):
            for y in range(grid["y"], grid["y"] + grid["h"]):
                other = taken.setdefault((x, y), panel["title"])
                assert other == panel["title"], f"{other!r} and {panel['title']!r} overlap"
        if panel["type"] == "row":
            continue
        assert panel["description"]
        assert panel["datasource"] == {"type": "prometheus", "uid": "${datasource}"}
        references = [target["refId"] for target in panel["targets"]]
        assert references and len(references) == len(set(references))


# -- with everything running ---------------------------------------------------------------------


@dataclass(frozen=True)
class Watched:
    """A cluster, and the Prometheus that scrapes it."""

    cluster: Cluster
    prometheus: Prometheus


def _configuration(folder: Path, cluster: Cluster) -> Path:
    """A copy of the shipped configuration, with other ports and an interval of one second instead of fifteen."""
    config = yaml.safe_load((DEPLOY / "prometheus.yml").read_text())
    config["global"] = {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"}
    (job,) = config["scrape_configs"]
    (hosts,) = job["static_configs"]
    offset = cluster.offset
    hosts["targets"] = [re.sub(r"\d+$", lambda m: str(int(m[0]) + offset), t) for t in hosts["targets"]]
    hosts["labels"]["cluster"] = "test"
    path = folder / "prometheus.yml"
    path.write_text(yaml.safe_dump(config))
    for name in config["rule_files"]:
        shutil.copy(DEPLOY / name, folder / name)
    return path


@pytest.fixture(scope="module")
def watched(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Watched]:
    """Three hosts with two units, an ingress, a held lock, some writing, and Prometheus beside them."""
    _needs("prometheus", "promtool", "haproxy")
    folder = tmp_path_factory.mktemp("prometheus")
    with port_offset() as offset:
        cluster = Cluster(folder, offset)
        try:
            cluster.up()
            cluster.submit("web@", WEB)
            cluster.submit("sleeper", SLEEPER)
            cluster.start("web@1", "sleeper")
            cluster.ask("ingress.enable", PATIENCE_S + 5, within=PATIENCE_S)
            taken = cluster.ask("lock.acquire", group="", machine="m1", reason="test", wait=0)
            assert taken["granted"]
            ports = [cluster.client_port(n) for n in (1, 2, 3)]
            with Writer(ports, "/prometheus"), running(folder, _configuration(folder, cluster)) as server:
                wait_until("a scrape of each host", lambda: len(server.query("up == 1")) == len(ports))
                yield Watched(cluster, server)
        finally:
            cluster.down()


@pytest.mark.usefixtures("watched")
def test_the_running_configuration_is_valid(watched: Watched) -> None:
    """The copy that Prometheus was started with, too."""
    config = watched.cluster.home / "prometheus.yml"
    done = subprocess.run(["promtool", "check", "config", str(config)], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_targets_are_up(watched: Watched) -> None:
    """All three hosts answer the scrape, and nothing else is scraped."""

    def healthy() -> list[dict[str, Any]] | None:
        targets = watched.prometheus.get("targets")["activeTargets"]
        well = [t for t in targets if t["health"] == "up" and not t["lastError"]]
        return well if len(well) == len(targets) == 3 else None

    targets = wait_until("three healthy targets", healthy)
    assert {t["labels"]["job"] for t in targets} == {"argosy"}
    assert {t["labels"]["cluster"] for t in targets} == {"test"}


def test_the_queries_of_the_page_about_actors_find_each_host_and_each_unit(watched: Watched) -> None:
    """The page starts Prometheus with the configuration that is used here."""
    page = ROOT / "docs" / "start" / "actors.md"
    lines = (command.text for command in commands(page) if command.tested_by.endswith(Path(__file__).name))
    server, of_hosts, of_units = (shlex.split(line, comments=True) for line in lines)
    assert "--config.file=deploy/prometheus.yml" in server
    address = server[-1].removeprefix("--web.listen-address=")

    def printed(words: list[str]) -> str:
        here = [watched.prometheus.base if word == f"http://{address}" else word for word in words]
        assert here != words
        return subprocess.run(here, capture_output=True, text=True, check=True).stdout

    wait_until("the mailbox of each Raft peer", lambda: printed(of_hosts).count('{class="RaftPeer"') == 3)
    wait_until("the messages of a unit", lambda: re.search(r'{unit="web@1.service"} => [1-9]', printed(of_units)))


def test_metrics_page_is_well_formed(watched: Watched) -> None:
    """``promtool check metrics`` reports no problem for any host."""
    for number in (1, 2, 3):
        page = watched.cluster.http(number, "GET", "/metrics")
        assert page.headers["content-type"].startswith("text/plain; version=0.0.4")
        done = subprocess.run(
            ["promtool", "check", "metrics"], input=page.text, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr


def test_rules_are_loaded_and_evaluate(watched: Watched) -> None:
    """Every rule of the file is there and was evaluated without an error."""
    wanted = sorted(rule["alert"] for rule in _alert_rules())

    def evaluated() -> list[dict[str, Any]] | None:
        rules = watched.prometheus.rules()
        bad = [f"{rule['name']}: {rule['lastError']}" for rule in rules if rule["health"] == "err"]
        assert not bad, bad
        return rules if rules and all(rule["health"] == "ok" for rule in rules) else None

    rules = wait_until("every rule to be evaluated", evaluated)
    assert sorted(rule["name"] for rule in rules) == wanted


def _await_data(prometheus: Prometheus, queries: dict[str, str]) -> None:
    """Ask every query until it has finite data; fail with those that have none at the deadline."""
    open_ = {name: query for name, query in queries.items() if not ABSENT.search(query)}
    for name in queries.keys() - open_.keys():
        prometheus.query(queries[name])  # it is valid

    def found() -> bool:
        for name, query in list(open_.items()):
            try:
                if prometheus.numbers(query):
                    del open_[name]
            except QueryError as error:
                pytest.fail(f"{name}: {error}")
        if open_:
            raise ValueError(f"no data: {open_}")
        return True

    wait_until("every query to find data", found)


def test_every_query_of_the_dashboard_finds_data(watched: Watched) -> None:
    """Each panel shows something on a cluster that works; a comparison may select nothing."""
    queries = {}
    for query in queries_of(INTERNALS):
        if AFTER_A_LOSS not in query:
            queries[query] = COMPARISON.sub("", filled(query))
    assert len(queries) > 60
    _await_data(watched.prometheus, queries)
    chosen = [filled(q) for q in queries_of(INTERNALS) if q.endswith("== 1")]
    assert chosen and all(len(watched.prometheus.query(q)) == 1 for q in chosen), "one leads, one schedules"


def test_every_query_of_the_rules_finds_data(watched: Watched) -> None:
    """Without its comparison each side of each rule has a value to compare."""
    queries = {}
    for rule in _alert_rules():
        for position, side in enumerate(_bare(rule["expr"])):
            queries[f"{rule['alert']} {position}"] = side
    _await_data(watched.prometheus, queries)


def test_every_metric_and_label_in_the_files_exists(watched: Watched) -> None:
    """A rule with an unknown metric or label value would never fire."""
    missing = set()
    texts = [filled(q) for q in queries_of(INTERNALS)] + [rule["expr"] for rule in _alert_rules()]
    for text in texts:
        for name, labels in NAME.findall(text):
            selector = f"{name}{{{labels}}}" if labels else name
            if not ABSENT.match(name) and not watched.prometheus.query(selector):
                missing.add(selector)
    assert not missing


def _alerts(prometheus: Prometheus, state: str) -> set[str]:
    return {a["metric"]["alertname"] for a in prometheus.query(f'ALERTS{{alertstate=~"{state}"}}')} - OF_THIS_MACHINE


def test_a_healthy_cluster_raises_no_alert(watched: Watched) -> None:
    """No alert fires or stays pending (one scrape may be late on a busy machine)."""
    wait_until("the rules' own series", lambda: len(watched.prometheus.query("up")) == 3)

    def calm() -> bool:
        firing = _alerts(watched.prometheus, "firing")
        assert not firing, firing
        if pending := _alerts(watched.prometheus, "pending"):
            raise ValueError(f"pending: {sorted(pending)}")
        return True

    wait_until("no alert that is about to fire", calm)


def test_the_metrics_listener_serves_no_keys(watched: Watched) -> None:
    """The hosts share an address, so one of them gets the port once it is free."""
    cluster = watched.cluster

    def status(method: str, path: str, source: str = "127.0.0.2") -> int:
        with closing(HTTPConnection("127.0.0.1", port, PATIENCE_S, (source, 0))) as connection:
            connection.request(method, path)
            with connection.getresponse() as response:
                return response.status

    def complaints() -> int:
        return sum("metrics unavailable" in str(row["problems"]) for row in cluster.ask("machine.list"))

    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        cluster.ask("cluster.metrics", is_on=True, port=port, allow=["127.0.0.2"])
        wait_until("all hosts to report the port", lambda: complaints() == 3)
    for path in ("/metrics", "/health", "/readyz", "/targets"):
        wait_until(path, lambda path=path: status("GET", path) == 200)
    for path in ("/", "/v2/keys/prometheus", "/v3/kv/range", "/fleet/v1/machines", "/metrics/../v2/keys/prometheus"):
        assert {status(method, path) for method in ("GET", "PUT", "POST")} == {404}
    with pytest.raises(ConnectionError):
        status("GET", "/metrics", source="127.0.0.3")
    cluster.ask("cluster.metrics", is_on=False)
    wait_until("the port to be free", lambda: socket.create_server(("127.0.0.1", port))).close()
    wait_until("the problems to end", lambda: not complaints())


def test_a_lost_machine_is_reported(watched: Watched) -> None:
    """Alerts fire, and the failover of its unit is timed. It runs last, because the machine stays off."""
    cluster, prometheus = watched.cluster, watched.prometheus
    leader = cluster.leader()
    victim = next(row["machine"] for row in cluster.units() if row["machine"] != leader and row["unit"] != UNIT)
    cluster.local("kill", victim)
    wanted = {"ArgosyHostDown", "ArgosyQuorumMarginLost"}

    def raised() -> bool:
        return wanted <= _alerts(prometheus, "pending|firing")

    wait_until("alerts about the lost machine", raised)
    margin = _bare(next(r["expr"] for r in _alert_rules() if r["alert"] == "ArgosyQuorumMarginLost"))[0]
    assert prometheus.numbers(margin) == [0.0]
    queries = {q: filled(q) for q in queries_of(INTERNALS) if AFTER_A_LOSS in q}
    assert queries
    _await_data(prometheus, queries)
