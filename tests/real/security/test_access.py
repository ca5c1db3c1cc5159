"""Access for people and programs: one command grants it, and revoking it takes effect on every host at once."""

from __future__ import annotations

import json
import subprocess
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path

from argosy.cli.provision import local_cluster
from argosy.cli.session import ClientSession
from transport.context import Context
from transport.errors import RemoteError

from ...answers import Answer
from ...waiting import wait_until
from ..cluster import Cluster, run_argosy

UNIT = {"desiredState": "inactive", "options": [{"section": "Service", "name": "ExecStart", "value": "/bin/true"}]}


def _grant(cluster: Cluster, name: str, *words: str) -> str:
    done = run_argosy(cluster.home, "--context", str(cluster.context), "access", "grant", name, *words)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def _as(cluster: Cluster, context: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return run_argosy(cluster.home, "--context", str(context), *words)


def _wait_for_refusal(cluster: Cluster, name: str) -> None:
    """Wait until a refusal is in the audit log.  It is stored after its answer, and would disturb a later test."""

    def is_logged() -> bool:
        return any(row["who"] == name for row in cluster.ask("access.log", refused=True)["rows"])

    wait_until(f"the refusal of {name} in the audit log", is_logged)


def test_a_reader_can_read_but_not_write(cluster: Cluster, tmp_path: Path) -> None:
    """One context file grants the access, works from any location, and ends when it is revoked."""
    cluster.submit("web", "[Service]\nExecStart=/bin/true\nEnvironment=A=1\n")
    context = tmp_path / "bob.toml"
    _grant(cluster, "bob", "--out", str(context))
    assert context.stat().st_mode & 0o777 == 0o600
    assert "Environment=A=1" in _as(cluster, context, "unit", "cat", "web").stdout
    refused = _as(cluster, context, "unit", "destroy", "web")
    assert refused.returncode == 1 and "your role is reader" in refused.stderr
    _wait_for_refusal(cluster, "bob")
    link = ClientSession(str(context), f"127.0.0.1:{local_cluster.TRANSPORT + 3 + cluster.offset}")
    assert link.try_ask("unit.list")
    assert cluster.ask("access.revoke", name="bob")
    wait_until("the open link to be worth nothing at another host", lambda: _is_refused(link))
    link.client().close()
    ended = _as(cluster, context, "unit", "list")
    assert ended.returncode == 1 and "the access of bob was revoked" in ended.stderr
    cluster.destroy("web")


def test_a_copied_context_learns_of_all_voters(cluster: Cluster, tmp_path: Path) -> None:
    """It may know a single one when it is copied, as that of a founder does."""
    known = Context.load(cluster.context)
    copy = replace(known, path=tmp_path / "copy.toml", endpoints=known.endpoints[1:2])
    copy.save()
    assert _as(cluster, copy.path, "unit", "list").returncode == 0
    assert sorted(Context.load(copy.path).endpoints) == [cluster.transport(number) for number in (1, 2, 3)]


def _is_refused(link: ClientSession) -> bool:
    try:
        link.try_ask("unit.list")
    except RemoteError as error:
        return error.code == "unknown_caller"
    return False


def _ask(cluster: Cluster, token: str, method: str, path: str, body: object = None) -> Answer:
    connection = HTTPConnection("127.0.0.1", cluster.client_port(2), timeout=10)
    try:
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token}"}
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        return Answer.read(connection.getresponse())
    finally:
        connection.close()


def test_a_token_opens_fleets_api_as_its_role_allows(cluster: Cluster) -> None:
    """It works on the TCP listeners, and its holder's changes are in the audit log under its name."""
    reader = _grant(cluster, "board", "--token")
    writer = _grant(cluster, "ci", "--token", "--role", "administrator")
    path = "/fleet/v1/units/web.service"
    assert _ask(cluster, reader, "PUT", path, UNIT).status == 403
    _wait_for_refusal(cluster, "board")
    assert _ask(cluster, writer, "PUT", path, UNIT).status == 201
    assert _ask(cluster, reader, "GET", path).json()["name"] == "web.service"
    assert _ask(cluster, "argosy-access.ci.wrong", "GET", path).status == 401
    assert _ask(cluster, writer, "DELETE", path).status == 204
    done = _as(cluster, cluster.context, "access", "log", "--json")
    rows = [(row["proof"], row["verb"], row["result"]) for row in json.loads(done.stdout) if row["who"] == "ci"]
    assert rows == [("token", "unit.submit", "done"), ("token", "unit.destroy", "done")]
    for name in ("board", "ci"):
        cluster.ask("access.revoke", name=name)
    assert _ask(cluster, reader, "GET", path).status == 401


def test_changes_through_etcds_api_are_in_the_audit_log(cluster: Cluster) -> None:
    """Writes by v2 and v3 are logged; reads are not."""
    user = json.dumps({"user": "al", "password": "hunter2"}).encode()
    headers = {"Content-Type": "application/json"}
    assert cluster.administer(1, "PUT", "/v2/auth/users/al", user, headers).status == 201
    assert cluster.administer(1, "POST", "/v3/auth/user/list", b"{}", headers).status == 200
    assert cluster.administer(1, "POST", "/v3/auth/user/delete", b'{"name":"al"}', headers).status == 200

    def logged() -> list[str]:
        return [row["verb"] for row in cluster.ask("access.log")["rows"] if "auth" in row["verb"]]

    wait_until("two entries", lambda: len(logged()) >= 2)
    assert logged() == ["PUT /v2/auth/users/al", "POST /v3/auth/user/delete"]
