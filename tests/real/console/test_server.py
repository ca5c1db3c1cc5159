"""The console's server with a real cluster: what it serves, to whom, and with which role."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, Cluster, argosy_command, environment
from .running import audit, call, console, granted, send

TALKS = f'[Service]\nUser=nobody\nExecStart=/bin/sh -c "echo hello; exec sleep 1000"\n[X-Argosy]\n{STAYS}\n'
NOBODY = 65534


@pytest.fixture(scope="module")
def url(cluster: Cluster) -> Iterator[str]:
    """The administrator's console of a cluster with ``web@1`` and ``db``."""
    for name in ("web@", "db"):
        cluster.submit(name, TALKS if os.geteuid() == 0 else TALKS.replace("User=nobody\n", ""))
    cluster.start("web@1", "db")
    with console(cluster) as found:
        yield found


def test_it_serves_the_page_and_says_who_calls(url: str) -> None:
    page = send(url, "GET", "/")
    assert page.status == 200 and "frame-ancestors 'none'" in page.headers["content-security-policy"]
    assert "unsafe" not in page.headers["content-security-policy"] and "set-cookie" not in page.headers
    assert send(url, "GET", "/", If_None_Match=page.headers["etag"]).status == 304
    session = send(url, "GET", "/ui/v1/session")
    assert (session.json()["name"], session.json()["role"]) == ("administrator", "administrator")
    assert {"machine.drain", "unit.logs", "kv.get"} <= set(session.json()["verbs"])
    assert session.headers["cache-control"] == "no-store"


def test_views_come_from_the_cluster(cluster: Cluster, url: str) -> None:
    units = wait_until("the units", lambda: call(url, "unit.page", search="WEB").json().get("rows"))
    assert [row["unit"] for row in units] == ["web@1.service"]
    assert call(url, "machine.page", limit=2).json()["total"] == 3
    wait_until("the log", lambda: "hello" in call(url, "unit.logs", units=["db"]).text)
    missing = call(url, "unit.status", unit="none", brief=True)
    assert (missing.status, missing.json()["error"]["code"]) == (404, "missing")


def test_keys_are_shown_and_secrets_are_not(cluster: Cluster, url: str) -> None:
    cluster.ask("kv.put", key="/config/raw", value=b"\xff\x00")
    wait_until("the key", lambda: call(url, "kv.browse", prefix="/config/").json()["items"])
    assert call(url, "kv.get", key="/config/raw").json()["value"] == {"base64": "/wA="}
    assert call(url, "kv.browse", prefix="/_argosy/").json()["items"] == []
    assert call(url, "kv.get", key="/_argosy/units/db.service").status == 403
    for verb in ("secret.recovery-key", "authority.keys", "cluster.snapshot", "kv.ls", "unit.submit", "unit.enter"):
        assert "the console does not offer" in call(url, verb).json()["error"]["message"]


def test_roles_and_the_audit_log_apply(cluster: Cluster, url: str) -> None:
    with console(cluster, context=granted(cluster, "olga", "--role", "operator", "--units", "web@*")) as own:
        session = wait_until("the grant", lambda: (s := send(own, "GET", "/ui/v1/session")).status == 200 and s.json())
        assert (session["name"], session["role"], session["units"]) == ("olga", "operator", ["web@*"])
        assert "unit.restart" in session["verbs"] and not {"machine.drain", "kv.get"} & set(session["verbs"])
        asked = [{"verb": "unit.restart", "arguments": {"units": [unit]}} for unit in ("web@1", "db")]
        allowed, refused = call(own, "access.check", commands=asked).json()
        assert not allowed and "db.service is not one of your units" in refused
        assert not [entry for entry in audit(cluster) if entry[0] == "olga"]

        assert call(own, "unit.restart", units=["web@1"], no_block=True).status == 200
        assert call(own, "unit.restart", units=["db"]).status == 403
        assert call(own, "unit.logs", units=["db"]).status == 403
        entries = {("olga", "unit.restart", "units web@1", "done"), ("olga", "unit.restart", "units db", "forbidden")}
        wait_until("the audit entries", lambda: entries <= set(audit(cluster)))

        cluster.ok("access", "revoke", "olga")
        wait_until("the revocation", lambda: call(own, "unit.page").status == 401)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be another user")
def test_another_user_of_the_machine_is_refused(url: str) -> None:
    script = (
        "import os, sys, http.client, encodings.idna\n"
        "os.setuid(int(sys.argv[2]))\n"
        "connection = http.client.HTTPConnection(sys.argv[1])\n"
        "connection.request('GET', '/ui/v1/session')\n"
        "answer = connection.getresponse()\n"
        "print(answer.status, answer.readline().decode())\n"
    )

    def ask_as(user: int) -> str:
        command = [sys.executable, "-c", script, urlsplit(url).netloc, str(user)]
        return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False).stdout

    assert wait_until("an answer", lambda: ask_as(NOBODY)).startswith("403 this console belongs to another user")
    assert ask_as(0).startswith("200 ")


def test_the_browser_gets_the_view_of_a_link_on_our_own_port(cluster: Cluster, tmp_path: Path) -> None:
    browser = tmp_path / "browser"
    browser.write_text(f'#!/bin/sh\necho "$@" > {tmp_path}/part && mv {tmp_path}/part {tmp_path}/opened\n')
    browser.chmod(0o755)
    command = [argosy_command(), "--context", str(cluster.context), "console", "http://localhost:1/#/units/db?x=a b"]
    env = environment(cluster.home, BROWSER=str(browser))
    with subprocess.Popen(command, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            printed = process.stdout.readline()
            assert wait_until("the browser", (tmp_path / "opened").read_text) == printed
            assert printed.endswith("/#/units/db?x=a%20b\n") and send(printed, "GET", "/").status == 200
        finally:
            process.terminate()
    assert process.returncode == 0


def test_it_says_why_it_cannot_start(cluster: Cluster) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        done = cluster.argosy("console", "--port", str(taken.getsockname()[1]))
    assert done.returncode == 1 and "Address already in use; choose another --port" in done.stderr
    done = cluster.argosy("console", "machines")
    assert done.returncode == 2 and "is not a link of a console" in done.stderr


def test_the_open_port_calls_only_public_verbs(cluster: Cluster, url: str) -> None:
    public = f"http://127.0.0.1:{cluster.client_port(2)}/"
    assert send(public, "GET", "/ui/v1/session").json()["role"] == "public"
    arguments = json.dumps({"search": "db"}, separators=(",", ":"))
    wait_until(
        "a page", lambda: send(public, "GET", f"/ui/v1/call?verb=unit.page&arguments={arguments}").json()["rows"]
    )
    for verb in ("unit.logs", "unit.status", "unit.cat", "app.failure-log", "kv.browse", "access.log", "unit.restart"):
        assert send(public, "GET", f"/ui/v1/call?verb={verb}").status == 403
    assert send(public, "GET", "/ui/v1/call?verb=unit.page&arguments=[").status == 400
    assert send(public, "POST", "/ui/v1/call", b"{}").status == 405


def test_it_outlives_the_leader_and_its_own_host(cluster: Cluster) -> None:
    leader = cluster.leader()
    numbers = sorted((1, 2, 3), key=lambda number: f"m{number}" != leader)
    with console(cluster, endpoint=",".join(map(cluster.transport, numbers))) as own:
        assert call(own, "cluster.status").status == 200
        cluster.local("kill", leader)
        try:
            wait_until(
                "another leader", lambda: call(own, "cluster.status").json().get("leader") not in (leader, "", None)
            )
            wait_until("an action", lambda: call(own, "unit.scale", unit="web@", count=1).status == 200)
        finally:
            cluster.local("boot", leader)
    cluster.await_whole()
