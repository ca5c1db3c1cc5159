"""Applications use the unauthenticated listeners; only administrators can operate the fleet, its members and users."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
from base64 import b64encode
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import uvloop
import yaml

from argosy.gateway.http.server import HttpServer

from ...answers import Answer
from ...outside.recipients import TOKEN, webhook
from ...waiting import wait_until
from ..cluster import Cluster, request, run_argosy, running

before_merge = pytest.mark.slow("It checks a guard, and adds little to the merge check.")
#: A user without any right.
NOBODY = 65534
UNIT = {"desiredState": "launched", "options": [{"section": "Service", "name": "ExecStart", "value": "/bin/true"}]}
SEMAPHORE = "/coreos.com/updateengine/rebootlock/semaphore"
JSON = {"Content-Type": "application/json"}
as_root = pytest.mark.skipif(os.getuid() != 0, reason="only root can be somebody else: run as root")


def _put_requests(cluster: Cluster) -> int:
    """The number of ``PUT`` requests that the first host has served."""
    metrics = request(cluster.client_port(1), "GET", "/metrics").text
    found = [line for line in metrics.splitlines() if line.startswith('argosy_http_requests_total{method="PUT"}')]
    return int(float(found[0].split()[-1])) if found else 0


@before_merge
@as_root
def test_a_caller_that_hangs_up_is_not_root(cluster: Cluster) -> None:
    """The kernel lists a closed connection with user 0."""
    body = json.dumps(UNIT)
    script = (
        "for n in {1..40}; do exec 3<>/dev/tcp/127.0.0.1/$0; "
        "printf 'PUT /fleet/v1/units/evil%s.service HTTP/1.1\\r\\nHost: localhost\\r\\nContent-Type: application/json"
        '\\r\\nContent-Length: %s\\r\\n\\r\\n%s\' $n ${#1} "$1" >&3; exec 3>&-; done'
    )
    before = _put_requests(cluster)
    subprocess.run(
        ["bash", "-c", script, str(cluster.client_port(1)), body],
        user=NOBODY,
        group=NOBODY,
        extra_groups=[],
        cwd="/",
        check=True,
    )
    wait_until("all requests to be answered", lambda: _put_requests(cluster) >= before + 40)
    cluster.submit("after", "[Service]\nExecStart=/bin/true\n")
    assert [row["unit"] for row in cluster.ask("unit.files")] == ["after.service"]
    cluster.destroy("after")


@before_merge
@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("PUT", "/fleet/v1/units/x.service", UNIT),
        ("DELETE", "/fleet/v1/units/x.service", None),
        ("PATCH", "/fleet/v1/machines", []),
        ("GET", "/fleet/v1/units", None),
        ("GET", "/v1-alpha/units/x.service", None),
        ("PUT", "/v2/auth/users/root", {"user": "root", "password": "x"}),
        ("PUT", "/v2/auth/enable", None),
        ("DELETE", "/v2/members/1", None),
        ("POST", "/v2/members", {"peerURLs": ["http://127.0.0.1:1"]}),
        ("POST", "/v3/auth/user/add", {"name": "root", "password": "x"}),
        ("POST", "/v3/auth/enable", {}),
        ("POST", "/v3/cluster/member/remove", {"ID": 1}),
        ("POST", "/v3/maintenance/defragment", {}),
        ("POST", "/v3/maintenance/transfer-leadership", {"targetID": 1}),
        ("POST", "/v3/maintenance/snapshot", {}),
        ("POST", "/v3/maintenance/alarm", {"action": "DEACTIVATE"}),
    ],
)
def test_unauthenticated_listeners_refuse_administration(
    cluster: Cluster, method: str, path: str, body: object
) -> None:
    """The error says how to get access. Root is refused too, because a TCP connection identifies no user."""
    refused = _ask(cluster, method, path, body)
    assert refused.status == 403
    assert f"unix://{cluster.admin_socket(1)}" in refused.text


def _ask(cluster: Cluster, method: str, path: str, body: object, **headers: str) -> Answer:
    connection = HTTPConnection("127.0.0.1", cluster.client_port(1), timeout=10)
    try:
        connection.request(method, path, None if body is None else json.dumps(body), {**JSON, **headers})
        return Answer.read(connection.getresponse())
    finally:
        connection.close()


@before_merge
def test_unauthenticated_listeners_serve_what_applications_need(cluster: Cluster) -> None:
    """Keys, members, status, alarms, the fleet's states and machines, health, metrics and the web page."""
    for path in ("/v2/members", "/v2/machines", "/fleet/v1/state", "/fleet/v1/machines", "/health", "/metrics", "/"):
        assert request(cluster.client_port(1), "GET", path).status == 200, path
    for path in ("cluster/member/list", "maintenance/status", "maintenance/alarm", "maintenance/hashkv"):
        assert _ask(cluster, "POST", f"/v3/{path}", {}).status == 200, path


@before_merge
def test_the_socket_reopens_when_its_actor_restarts(cluster: Cluster) -> None:
    """The TCP listeners do the same."""

    def answers() -> bool:
        try:
            return cluster.administer(3, "GET", "/fleet/v1/units").status == 200
        except OSError:
            return False

    def restarts() -> int:
        return sum(row["restarts"] for row in cluster.ask("actor.list") if row["path"] == "m3/gateway")

    before = restarts()
    cluster.ask("actor.kill", path="m3/gateway")
    wait_until("a restart of the gateway", lambda: restarts() > before)
    wait_until("the socket", answers)


def test_etcds_root_has_no_right_over_the_fleet(cluster: Cluster) -> None:
    """It manages etcd's users once an administrator enabled authentication, and nothing else."""
    login = {"Authorization": "Basic cm9vdDp4"}  # root:x
    user = json.dumps({"user": "root", "password": "x"}).encode()
    assert cluster.administer(1, "PUT", "/v2/auth/users/root", user, JSON).status == 201
    assert cluster.administer(1, "PUT", "/v2/auth/enable").status == 200
    try:
        assert _ask(cluster, "PUT", "/v2/auth/users/al", {"user": "al", "password": "y"}, **login).status == 201
        assert _ask(cluster, "PUT", "/v2/auth/users/bo", {"user": "bo", "password": "y"}).status == 403
        assert _ask(cluster, "PUT", "/fleet/v1/units/x.service", UNIT, **login).status == 403
        assert _ask(cluster, "DELETE", "/v2/members/1", None, **login).status == 403
        assert cluster.administer(1, "GET", "/v2/keys/").status == 200, "an administrator needs no password"
    finally:
        assert cluster.administer(1, "DELETE", "/v2/auth/enable").status == 200
        for name in ("al", "root"):
            cluster.administer(1, "DELETE", f"/v2/auth/users/{name}")


def test_other_web_sites_are_refused(cluster: Cluster) -> None:
    """A browser sends their requests to loopback, also under a name of theirs that leads there (DNS rebinding)."""
    rebound = _ask(cluster, "GET", "/v2/keys/", None, Host="evil.example:4001")
    assert rebound.status == 403 and "evil.example" in rebound.text
    page = {"Origin": "http://evil.example", "Content-Type": "text/plain"}
    assert _ask(cluster, "POST", "/v2/keys/site", None, **page).status == 403
    assert _ask(cluster, "POST", "/v3/kv/put", {"key": "YQ=="}, **page).status == 403
    read = _ask(cluster, "GET", "/v2/keys/", None, **page)
    assert read.status == 200 and "access-control-allow-origin" not in read.headers
    assert _ask(cluster, "GET", "/version", None, **page).headers["access-control-allow-origin"] == "*"


def test_the_command_line_uses_the_socket(cluster: Cluster) -> None:
    """Without a certificate; only root and the host's own user may connect."""
    endpoint = f"unix://{cluster.admin_socket(2)}"
    done = run_argosy(cluster.home, "--endpoint", endpoint, "machine", "list", "--json")
    assert len(json.loads(done.stdout)) == 3, done.stderr
    wrong = run_argosy(cluster.home, "--endpoint", endpoint, "unit", "cat", "none")
    assert (wrong.returncode, wrong.stderr) == (1, "argosy: unknown unit none.service\n")
    socket = cluster.admin_socket(2).stat()
    assert (socket.st_uid, socket.st_mode & 0o777) == (os.geteuid(), 0o600)


@before_merge
@as_root
def test_the_caller_is_identified_by_peer_credentials() -> None:
    """Another user is no administrator, even if the socket's mode allows the connection."""

    async def ask(*prefix: str) -> bytes:
        server = HttpServer(lambda request: request.answer(200, str(request.caller.administrator).encode()))
        with TemporaryDirectory() as folder:
            path = Path(folder) / "socket"
            await server.listen_unix(path)
            for opened, mode in ((path.parent, 0o755), (path, 0o666)):
                opened.chmod(mode)
            curl = [*prefix, "curl", "-s", "--unix-socket", str(path), "http://localhost/"]
            asked = await asyncio.create_subprocess_exec(*curl, stdout=subprocess.PIPE)
            answer, _ = await asked.communicate()
            server.close()
        return answer

    for run in (asyncio.run, uvloop.run):
        assert run(ask()) == b"True"
        assert run(ask("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")) == b"False"


@pytest.mark.skipif(not Path("/usr/bin/etcdctl").exists(), reason="apt-get install etcd-client")
def test_etcdctl_administers_at_the_socket(cluster: Cluster) -> None:
    """``ETCDCTL_API=3 etcdctl --endpoints=unix://...``: users, members and snapshots over gRPC."""

    def etcdctl(endpoint: str, *words: str) -> subprocess.CompletedProcess[str]:
        command = ["/usr/bin/etcdctl", f"--endpoints={endpoint}", *words]
        return subprocess.run(command, env={"ETCDCTL_API": "3"}, capture_output=True, text=True, check=False)

    socket = f"unix://{cluster.admin_socket(1)}"
    assert etcdctl(socket, "user", "add", "u:p").returncode == 0
    assert etcdctl(socket, "user", "delete", "u").returncode == 0
    assert etcdctl(socket, "snapshot", "save", str(cluster.home / "snapshot")).returncode == 0
    refused = etcdctl(f"http://127.0.0.1:{cluster.client_port(1)}", "user", "add", "u:p")
    assert refused.returncode != 0 and "PermissionDenied" in refused.stderr and socket in refused.stderr


def _lock(cluster: Cluster, verb: str, machine: str, group: str) -> tuple[int, str]:
    body = {"client_params": {"id": machine, "group": group}}
    answer = _ask(cluster, "POST", f"/v1/{verb}", body, **{"fleet-lock-protocol": "true"})
    return answer.status, answer.text


def test_locks_of_self_updating_machines_are_protected(tmp_path: Path) -> None:
    """FleetLock's clients are unauthenticated, and could otherwise block every update."""
    with running(tmp_path, 1, slots=True, locksmith_clients=True) as cluster:
        wait_until("the machine's updater to report", lambda: cluster.ask("release.status")["machines"])
        for verb in ("pre-reboot", "steady-state"):
            for machine, group in (("stranger", "default"), ("m1", "other")):
                status, text = _lock(cluster, verb, machine, group)
                assert (status, json.loads(text)["kind"]) == (423, "reserved"), (verb, machine, group)
            assert _lock(cluster, verb, "stranger", "other") == (200, "")
        record = {"value": json.dumps({"semaphore": 1, "max": 2, "holders": ["x"]})}
        assert request(cluster.client_port(1), "PUT", f"/v2/keys{SEMAPHORE}", record).status in (200, 201)


def test_locksmiths_record_is_read_only_unless_configured(cluster: Cluster) -> None:
    """By either version of the API; an administrator may write it."""
    record = {"value": json.dumps({"semaphore": 0, "max": 0, "holders": []})}
    refused = request(cluster.client_port(1), "PUT", f"/v2/keys{SEMAPHORE}", record)
    assert refused.status == 401 and "locksmith-clients" in refused.text
    put = {"key": b64encode(SEMAPHORE.encode()).decode(), "value": "e30="}
    for path, message in (("put", put), ("txn", {"success": [{"request_put": put}]})):
        answer = _ask(cluster, "POST", f"/v3/kv/{path}", message)
        assert answer.status == 403 and "locksmith-clients" in answer.text, path
    assert cluster.administer(1, "PUT", f"/v2/keys{SEMAPHORE}?value={{}}").status == 201
    assert request(cluster.client_port(1), "GET", f"/v2/keys{SEMAPHORE}").status == 200


def test_settings_are_exported_edited_and_applied(cluster: Cluster, tmp_path: Path) -> None:
    """A shorter retention needs consent in a pipe, and the URL of a notification never appears."""
    file, project = tmp_path / "cluster.yaml", tmp_path / "notes"
    project.mkdir()
    (project / "web.service").write_text("[Service]\nExecStart=/bin/sleep 9999\n[X-Argosy]\nUpdate=monitor 1s\n")
    cluster.ok("app", "deploy", str(project))
    settings = yaml.safe_load(cluster.ok("cluster", "export"))
    settings["applications"]["notes"]["keep-releases"] = 3
    settings["machines"] = {"m2": {"metadata": {"rack": "b"}}}
    settings["notifications"] = {"ops": {"url-secret": "notify-ops"}}
    file.write_text(yaml.safe_dump(settings))
    with webhook() as hook:
        refused = cluster.argosy("cluster", "apply", str(file), "--allow", "retention")
        assert refused.returncode == 2 and "argosy secret set notify-ops" in refused.stderr
        cluster.ask("secret.set", name="notify-ops", value=hook.url.encode())
        refused = cluster.argosy("cluster", "apply", str(file))
        assert refused.returncode == 2 and "add --allow retention" in refused.stderr
        assert "3 applied, 0 pending" in cluster.ok("cluster", "apply", str(file), "--allow", "retention")
        assert "nothing to change" in cluster.ok("cluster", "apply", str(file), "--dry-run")
        exported = cluster.ok("cluster", "export")
        assert yaml.safe_load(exported) == settings
        cluster.ok("notify", "test")
        assert hook.posts and TOKEN not in exported + refused.stdout + cluster.ok("access", "log")
        cluster.ask("notify.remove", name="ops")
    cluster.ask("machine.metadata", machine="m2", metadata={"rack": ""})
    cluster.ask("secret.delete", name="notify-ops")
    cluster.ok("app", "remove", "notes")
