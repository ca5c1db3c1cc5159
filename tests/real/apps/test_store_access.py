"""Containers use the keys that they name, and nothing else, on a cluster with default settings."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from copy import copy

import pytest

from argosy.cli import examples
from argosy.cli.demo.lab.network import in_network
from argosy.gateway.http.clients import SERVICE_CALLS_MAX
from argosy_core.rules.store_endpoint import ADDRESS, ENDPOINT

from ... import real_etcd
from ...waiting import PATIENCE_S, wait_until
from ..network import clients
from ..network.site import Site, missing
from .data.backups import site_with
from .project import Project
from .stock_images import NGINX

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]

LOCK = "/coreos.com/updateengine/rebootlock/semaphore"
SERVICES = pytest.mark.parametrize("service", ["on-voter", "on-agent"])


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with(tmp_path_factory.mktemp("store"), NGINX, voters=3, agents=1) as site:
        site.ok("kv", "put", "/config/db", "db.example:5432")
        site.ok("kv", "put", "/private/key", "hidden")
        yield site


@pytest.fixture(scope="module")
def project(site: Site) -> Project:
    project = Project(site, "settings")
    output = project.deploy()
    assert re.search(r"stranger: it mentions ARGOSY_ENDPOINT.*x-argosy", output), output
    assert "clones and previews cannot reach these keys" in output
    return project


class Client:
    """The programs of the test's machine, in the network namespace of a service's container."""

    def __init__(self, project: Project, service: str) -> None:
        self.process = project.site.process_of(f"{project.name}-{service}")

    def command(self, *words: str) -> list[str]:
        return ["nsenter", f"--net={self.process}/ns/net", "env", "-i", "ETCDCTL_API=3", *words]

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(*words), capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def status(self, path: str, *options: str, endpoint: str = ENDPOINT) -> int:
        """Return the status of an HTTP request, or 0 if there is no connection."""
        return int(self.run("curl", "-so/dev/null", "-w%{http_code}", *options, endpoint + path).stdout)

    def etcdctl(self, *words: str) -> str:
        done = self.run("etcdctl", f"--endpoints={ENDPOINT}", "--dial-timeout=60s", "--command-timeout=60s", *words)
        return done.stdout + done.stderr

    def lease(self) -> str:
        return self.etcdctl("lease", "grant", "600").split()[1]


@SERVICES
def test_the_first_request_of_a_container_gets_its_key(project: Project, service: str) -> None:
    assert "db.example:5432" in project.read(service, "cat /tmp/first")
    with_token = 'wget -qO- --header "Authorization: Bearer $ARGOSY_TOKEN" $ARGOSY_ENDPOINT/v2/keys/config/db'
    assert "db.example:5432" in project.read(service, with_token)


def test_an_empty_variable_is_set_and_the_store_reports_its_health(project: Project) -> None:
    assert "db.example:5432" in project.read("neighbour", "cat /tmp/first")
    client = Client(project, "neighbour")
    assert "is healthy" in client.etcdctl("endpoint", "health")
    assert client.status("/health") == 200


def test_its_published_port_name_and_hosts_work_as_without_keys(project: Project) -> None:
    site = project.site
    assert site.client.ok("curl", "-s", "--noproxy", "*", f"http://{site[1].address}:8080/first").count("db.example")
    assert "db.example" in project.read("stranger", "wget -qO- http://on-voter/first")
    assert project.read("on-voter", "hostname") == "front"
    assert "192.0.2.1" in project.read("on-voter", "grep elsewhere /etc/hosts")


@SERVICES
def test_it_writes_and_locks_below_its_keys_with_its_own_lease(project: Project, service: str) -> None:
    client = Client(project, service)
    lease = client.lease()
    key = f"/services/{service}/one"
    assert client.status(f"/v2/keys/services/{service}/two", "-XPUT", "-dvalue=2", "-dttl=60") == 201
    assert client.etcdctl("put", key, "1", f"--lease={lease}") == "OK\n"
    assert "keepalived with TTL(600)" in client.etcdctl("lease", "keep-alive", "--once", lease)
    renewal = client.run("curl", "-s", f"{ENDPOINT}/v3/lease/keepalive", "-d", json.dumps({"ID": int(lease, 16)}))
    assert json.loads(renewal.stdout)["result"]["TTL"] == "600"
    assert key in client.etcdctl("lease", "timetolive", "--keys", lease)
    assert "held" in client.etcdctl("lock", f"/services/{service}/lock", "/bin/echo", "held")
    assert "revoked" in client.etcdctl("lease", "revoke", lease)
    assert client.etcdctl("get", key) == ""


@SERVICES
def test_no_other_key_or_route_is_open(project: Project, service: str) -> None:
    client = Client(project, service)
    requests = [
        ("/v2/keys/private/key",),
        ("/v2/keys/config/../private/key", "--path-as-is"),
        ("/v2/keys/configuration",),
        ("/v2/keys/?recursive=true",),
        ("/v2/keys/?recursive=true&wait=true",),
        ("/v2/keys/config/db", "-XPUT", "-dvalue=evil"),
        (f"/v2/keys{LOCK}", "-XPUT", "-dvalue={}"),
        *((path,) for path in ("/", "/metrics", "/v2/auth/users", "/v2/stats/leader", "/fleet/v1/state")),
        ("/v2/members", "-d{}"),
        ("/v1/pre-reboot", "-d{}"),
    ]
    statuses = {request: client.status(*request) for request in requests}
    assert set(statuses.values()) <= {401, 403}, statuses
    calls = ["get /private/key", "get --prefix /", "put /config/db evil", "del --prefix /services/", f"put {LOCK} x"]
    calls += ["compaction 1", "member remove 1", "user list", "auth enable", "defrag", "lock /private/lock true"]
    answers = {call: client.etcdctl(*call.split()) for call in calls}
    assert all("permission denied" in answer for answer in answers.values()), answers


@SERVICES
def test_a_client_that_follows_the_members_stays_at_its_endpoint(project: Project, service: str) -> None:
    client = Client(project, service)
    (member,) = json.loads(client.etcdctl("member", "list", "-wjson"))["members"]
    (found,) = json.loads(client.etcdctl("endpoint", "status", "--cluster", "-wjson"))
    assert member["clientURLs"] == [found["Endpoint"]] == [ENDPOINT]
    assert member["ID"] == found["Status"]["leader"] == found["Status"]["header"]["member_id"]
    assert client.run("curl", "-s", f"{ENDPOINT}/v2/machines").stdout == ENDPOINT
    options = (f"--endpoints={ENDPOINT}", "--dial-timeout=60s", "--command-timeout=60s", "--cluster")
    health = client.run(str(real_etcd.program("etcdctl")), "endpoint", "health", *options)
    assert health.returncode == 0, health.stderr


def test_a_lease_of_somebody_else_is_out_of_reach(project: Project) -> None:
    owner = Client(project, "on-voter")
    other = Client(project, "on-agent")
    of_machine = project.site[1].ok("env", "ETCDCTL_API=3", "etcdctl", "--endpoints=:4001", "lease", "grant", "600")
    own = other.lease()
    for lease in (owner.lease(), of_machine.split()[1]):
        calls = [f"lease revoke {lease}", f"lease timetolive {lease}", f"put /services/on-agent/x 1 --lease={lease}"]
        answers = [other.etcdctl(*call.split()) for call in calls]
        renewal = other.run("curl", "-s", f"{ENDPOINT}/v3/lease/keepalive", "-d", json.dumps({"ID": int(lease, 16)}))
        assert all("permission denied" in answer for answer in (*answers, renewal.stdout)), (answers, renewal)
        listed = other.etcdctl("lease", "list")
        assert own in listed and lease not in listed
    assert other.status("/v3/lease/grant", '-d{"ID": 7, "TTL": 60}') == 403


def test_no_other_container_or_machine_can_connect(project: Project) -> None:
    """The listener has no address outside the container, so there is none that could be forged or reused."""
    site = project.site
    address = project.read("on-voter", "hostname -i").split()[0]
    port = ADDRESS[1]
    stranger = Client(project, "stranger")
    assert stranger.status("/first", endpoint=f"http://{address}") == 200
    for host in ("127.0.0.1", address):
        assert stranger.status("/version", endpoint=f"http://{host}:{port}") == 0
        for number in (1, 2):
            assert site[number].run("curl", "-s", "--noproxy", "*", f"http://{host}:{port}/version").returncode == 7


def test_one_service_cannot_use_up_the_connections_of_another(project: Project) -> None:
    greedy = Client(project, "on-voter")
    with ExitStack() as stack:
        with in_network(greedy.process):
            for _ in range(SERVICE_CALLS_MAX):
                connection = stack.enter_context(socket.create_connection(ADDRESS, PATIENCE_S))
                connection.sendall(b"GET /v2/keys/config/never?wait=true HTTP/1.1\r\nHost: localhost\r\n\r\n")
                assert connection.recv(12) == b"HTTP/1.1 200"
        assert greedy.status("/v2/keys/config/db") in (0, 503)
        assert Client(project, "neighbour").status("/v2/keys/config/db") == 200
    wait_until("its connections to be free again", lambda: greedy.status("/v2/keys/config/db") == 200)


@pytest.mark.parametrize(("service", "number"), [("on-voter", 1), ("on-agent", 4)])
def test_a_watch_resumes_after_a_restart_of_the_host(project: Project, service: str, number: int) -> None:
    site = project.site
    containers = project.containers()
    client = Client(project, service)
    key = f"/config/{service}"
    site.ok("kv", "put", key, "before")
    watch = client.command("etcdctl", f"--endpoints={ENDPOINT}", "watch", "--rev=1", key)
    with subprocess.Popen(watch, stdout=subprocess.PIPE, text=True) as watcher, ExitStack() as stack:
        stack.callback(watcher.kill)
        assert [watcher.stdout.readline() for _ in range(3)][2] == "before\n"
        os.kill(site.pid(number), signal.SIGTERM)
        site.running[number].wait(PATIENCE_S)
        site.start(number)
        wait_until("the host", lambda: client.status("/v2/keys/config/db") == 200)
        site.ok("kv", "put", key, "after")
        assert [watcher.stdout.readline() for _ in range(3)][2] == "after\n"
    assert project.containers() == containers


def test_a_clone_stays_sealed_and_a_removed_service_deletes_its_registration(project: Project) -> None:
    site = project.site
    site.ok("--timeout=600", "app", "clone", "settings", "trial")
    trial = copy(project)
    trial.name = "trial"
    assert trial.read("on-voter", "cat /tmp/first") == ""
    for port in (ADDRESS[1], 4001):
        assert Client(trial, "on-voter").status("/version", endpoint=f"http://127.0.0.1:{port}") == 0
    site.ok("--timeout=600", "app", "remove", "trial", "--yes")

    site.ok("kv", "put", "/services/on-agent/registered", "yes")
    site.ok("--timeout=600", "app", "remove", "settings", "--yes")
    assert site.argosy("kv", "get", "/services/on-agent/registered").returncode
    for machine in site.machines.values():
        wait_until("the holders to go", lambda: not machine.ok("docker", "ps", "-aqf", "label=argosy.holds"))


def test_the_example_follows_its_instances_through_a_power_cut(site: Site) -> None:
    site.ok("--timeout", "150", "ingress", "enable")
    example = Project(site, "settings", "discovery", DOMAIN="discovery.test")
    shutil.copytree(examples.folder() / "discovery", example.folder, dirs_exist_ok=True)
    example.deploy()
    trust = site.trust()

    def visit() -> str:
        with closing(clients.connect(site.client.process, site[1].address, "discovery.test", trust)) as connection:
            connection.request("GET", "/")
            return connection.getresponse().read().decode().strip()

    def all_answer() -> bool:
        machines = example.machines()
        wanted = {f"discovery-api@{n}.service on {machines[f'api@{n}']} uses db.example:5432" for n in (1, 2, 3)}
        return {visit() for _ in range(18)} == wanted

    def upstreams(proxy: str) -> set[str]:
        return set(re.findall(r"server ([\d.]+):80;", example.read(proxy, "cat /tmp/nginx.conf")))

    def addresses() -> set[str]:
        return {example.read(f"api@{number}", "hostname -i").split()[0] for number in (1, 2, 3)}

    wait_until("all instances to answer", all_answer)
    before = addresses()
    lost = max(machine for unit, machine in example.machines().items() if unit.startswith("api") and machine != "h4")
    site.cut_power(int(lost[1:]))
    wait_until("the failover", lambda: lost not in example.machines().values())
    assert addresses() != before
    wait_until("the proxies to follow", lambda: upstreams("proxy@1") == upstreams("proxy@2") == addresses())
    wait_until("all instances to answer again", all_answer)

    site.ok("--timeout=600", "app", "clone", "discovery", "sandbox")
    sandbox = copy(example)
    sandbox.name = "sandbox"
    assert "uses db:5432" in sandbox.read("proxy@1", "curl -fs http://127.0.0.1/")
