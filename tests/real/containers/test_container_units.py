"""Containers as units of the cluster, in a real engine: the features of a service, and adoption."""

from __future__ import annotations

import os
import subprocess
import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from docker.errors import APIError

from ...waiting import wait_until
from ..cluster import STAYS, Cluster, argosy_command, environment, running
from ..engine import IMAGE, EngineHere, missing
from ..registry import Registry

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, shared_engine: EngineHere) -> Iterator[Cluster]:
    """One machine whose units may be containers."""
    with running(tmp_path_factory.mktemp("cluster"), 1, engine=shared_engine.url) as made:
        yield made


@pytest.fixture(autouse=True)
def _no_units_are_left(cluster: Cluster, shared_engine: EngineHere) -> Iterator[None]:
    yield
    if units := [row["unit"] for row in cluster.units()]:
        cluster.ask("unit.stop", units=units, no_block=True)
    client = shared_engine.client()
    for left in client.containers():  # as the first process, sleep would ignore SIGTERM until the stop times out
        with suppress(APIError):
            client.kill(left["Id"])
    cluster.destroy_all()
    wait_until("every container to be gone", lambda: not client.containers(all=True))
    client.close()


def submit(cluster: Cluster, name: str, *lines: str, service: str = "", own: str = "") -> None:
    """Submit a file ``NAME.container``."""
    text = f"[Container]\nImage={IMAGE}\nNetwork=host\nPull=never\n" + "\n".join(lines)
    path = cluster.write_unit(f"{name}.container", f"{text}\n[Service]\n{service}\n[X-Argosy]\n{STAYS}\n{own}\n")
    cluster.ok("unit", "submit", "--replace", str(path))


def reaches(cluster: Cluster, unit: str, wanted: str) -> dict[str, Any]:
    """Wait until a unit has the given state."""

    def so() -> bool:
        row = cluster.row(unit)
        return f"{row['active']}/{row['sub']}" == wanted

    wait_until(f"{unit} to be {wanted}", so)
    return cluster.row(unit)


def containers(engine: EngineHere) -> list[dict[str, Any]]:
    """What runs in the engine."""
    client = engine.client()
    try:
        return client.containers()  # type: ignore[no-any-return]
    finally:
        client.close()


def test_a_container_is_a_unit_like_any_other(cluster: Cluster, shared_engine: EngineHere) -> None:
    """Port=, HealthCheck=, Announce=, logs, status, restart and stop work; labels identify the unit."""
    submit(
        cluster,
        "web",
        """Exec=sh -c 'trap "exit 0" TERM; httpd -f -p ${PORT} -h /www & wait'""",
        own="Port=http\nHealthCheck=tcp://:PORT\nAnnounce=/services/web\nWithdrawDelay=0",
    )
    cluster.start("web")
    row = cluster.row("web")
    [inside] = containers(shared_engine)
    assert (row["unit"], row["health"], row["pid_or_container"]) == ("web.service", "passing", inside["Id"])
    assert inside["Labels"]["argosy.unit"] == "web.service"
    announced = cluster.http(1, "GET", "/v2/keys/services/web/web").json()["node"]["value"]
    assert announced.endswith(f":{row['ports']['http']}")
    with pytest.raises(HTTPError, match="404") as refusal:
        urlopen(f"http://127.0.0.1:{row['ports']['http']}/", timeout=5)
    refusal.value.close()
    cluster.ok("unit", "restart", "web")
    assert cluster.row("web")["pid_or_container"] not in (None, inside["Id"])
    cluster.ok("unit", "stop", "web")
    reaches(cluster, "web", "inactive/dead")
    assert not containers(shared_engine)


def test_a_container_outlives_its_host_process(cluster: Cluster, shared_engine: EngineHere) -> None:
    """The container keeps running and is adopted by its labels; no log line is lost or duplicated."""
    submit(cluster, "steady", "Exec=sh -c 'n=0; while true; do n=$$((n+1)); echo line $$n; sleep 0.1; done'")
    cluster.start("steady")
    before = cluster.row("steady")
    old = cluster.kill_host("m1")
    cluster.await_new_host("m1", old)
    row = reaches(cluster, "steady", "active/running")
    assert (row["pid_or_container"], row["restarts"]) == (before["pid_or_container"], 0)
    assert len(containers(shared_engine)) == 1
    wait_until("more lines", lambda: len(cluster.log("steady")) > 20)
    numbers = [int(line.split()[1]) for line in cluster.log("steady")]
    assert numbers == list(range(1, len(numbers) + 1))


@pytest.mark.parametrize(
    ("words", "service", "wanted", "result"),
    [
        ("sh -c 'exit 3'", "", "failed/failed", "exit-code"),
        ("true", "Type=oneshot", "inactive/dead", "success"),
        ("true", "Type=oneshot\nRemainAfterExit=yes", "active/exited", "success"),
        ("sh -c 'exit 1'", "Restart=on-failure\nRestartSec=60", "activating/auto-restart", "exit-code"),
    ],
)
def test_how_a_container_ends(cluster: Cluster, words: str, service: str, wanted: str, result: str) -> None:
    """Its exit code or signal is the unit's result, and Restart= decides as for processes."""
    submit(cluster, "ends", f"Exec={words}", service=service)
    cluster.ask("unit.start", units=["ends"], no_block=True)
    assert reaches(cluster, "ends", wanted)["result"] == result


def test_the_health_check_of_a_container(cluster: Cluster) -> None:
    """Notify=healthy waits for the first successful check; HealthOnFailure=kill and Restart= replace it."""
    submit(
        cluster,
        "well",
        "Exec=sh -c 'touch /tmp/well; sleep 999'",
        "HealthCmd=test -f /tmp/well",
        "Notify=healthy",
        "HealthInterval=200ms",
        "HealthRetries=1",
        "HealthOnFailure=kill",
        "ReloadCmd=rm /tmp/well",
        service="Restart=on-failure\nRestartSec=100ms",
    )
    cluster.start("well")
    row = reaches(cluster, "well", "active/running")
    assert row["health"] == "passing"
    first = row["pid_or_container"]
    cluster.ok("unit", "reload", "well")

    def replaced() -> bool:
        row = cluster.row("well")
        return row["active"] == "active" and row["pid_or_container"] not in (None, first)

    wait_until("another container", replaced)
    assert cluster.row("well")["restarts"] == 1


@pytest.mark.parametrize("service", ["", "ExecStartPost=/bin/true"])
def test_a_container_is_not_healthy_before_its_first_check(cluster: Cluster, service: str) -> None:
    """Not even in its first moment, in which it would get requests, and a rollout would stop the next instance."""
    submit(cluster, "unchecked", "Exec=sleep 999", "HealthCmd=true", "HealthInterval=1h", service=service)
    cluster.ask("unit.start", units=["unchecked"], no_block=True)
    row = wait_until("its start", lambda: (row := cluster.row("unchecked"))["active"] == "active" and row)
    assert row["health"] == "failing"


def test_both_kinds_of_health_checks_run(cluster: Cluster, shared_engine: EngineHere) -> None:
    """HealthCheck= begins although the engine's check has passed during the start."""
    lines = "Exec=sleep 999", "HealthCmd=true", "HealthInterval=200ms", "Notify=healthy"
    submit(cluster, "twice", *lines, own="HealthCheck=exec:/bin/false")
    cluster.ask("unit.start", units=["twice"], no_block=True)
    assert reaches(cluster, "twice", "active/running")["health"] == "failing"


def test_a_container_that_cannot_run_reports_why(cluster: Cluster) -> None:
    """A missing image with Pull=never is reported; keys that apply only to processes are refused at submit."""
    submit(cluster, "absent", "Image=argosy.test/none:1")
    cluster.ask("unit.start", units=["absent"], no_block=True)
    reaches(cluster, "absent", "failed/failed")
    assert "argosy.test/none:1" in cluster.argosy("unit", "status", "absent").stdout
    bad = cluster.write_unit(
        "bad.container", f"[Container]\nImage={IMAGE}\nImge=x\n[Service]\nExecStart=/bin/a\nUser=x\n"
    )
    done = cluster.argosy("unit", "submit", str(bad))
    assert done.returncode == 2
    for part in ("Imge: unknown key in [Container] (did you mean Image?)", "ExecStart: is for processes"):
        assert part in done.stderr


def test_a_process_may_become_a_container(cluster: Cluster, shared_engine: EngineHere) -> None:
    """And the reverse: the old one is gone before the new one runs."""
    cluster.submit("shape", "[Service]\nExecStart=/bin/sleep 999\n")
    cluster.start("shape")
    assert isinstance(cluster.row("shape")["pid_or_container"], int)
    submit(cluster, "shape", "Exec=sleep 999")
    wait_until("a container", lambda: isinstance(cluster.row("shape")["pid_or_container"], str))
    assert len(containers(shared_engine)) == 1
    cluster.submit("shape", "[Service]\nExecStart=/bin/sleep 998\n")
    wait_until("a process", lambda: isinstance(cluster.row("shape")["pid_or_container"], int))
    assert not containers(shared_engine)


def test_a_unit_survives_a_restart_of_the_engine(cluster: Cluster, shared_engine: EngineHere) -> None:
    """Its containers end with it: Restart= brings the unit back when the engine is there again, once."""
    submit(cluster, "survivor", "Exec=sleep 999", service="Restart=always\nRestartSec=200ms\nStartLimitBurst=0")
    cluster.start("survivor")
    first = cluster.row("survivor")["pid_or_container"]
    shared_engine.stop()
    wait_until("its end", lambda: cluster.row("survivor")["pid_or_container"] != first)
    shared_engine.start()

    def again() -> bool:
        row = cluster.row("survivor")
        return row["active"] == "active" and row["pid_or_container"] not in (None, first)

    wait_until("the unit to run again", again)
    assert len(containers(shared_engine)) == 1


def test_a_session_inside_a_container(cluster: Cluster) -> None:
    """Input, separate outputs and the exit status pass through pipes; the command ends when its client is gone."""
    submit(cluster, "c", "Exec=/bin/sleep 1000\nEnvironment=A=b")
    cluster.start("c")
    words = ["unit", "exec", "c", "--", "/bin/sh", "-c", 'read x; echo "$A $x $ARGOSY_UNIT"; echo wrong >&2; exit 9']
    run = [argosy_command(), "--context", str(cluster.context), *words]
    done = subprocess.run(
        run, input="in\n", capture_output=True, text=True, timeout=60, check=False, env=environment(cluster.home)
    )
    assert (done.returncode, done.stdout, done.stderr) == (9, "b in c.service\n", "wrong\n")
    data = os.urandom(3_000_000)
    run = [argosy_command(), "--context", str(cluster.context), "unit", "exec", "c", "--", "/bin/cat"]
    echo = subprocess.run(run, input=data, capture_output=True, timeout=60, check=False, env=environment(cluster.home))
    assert echo.stdout == data
    assert "/bin/sleep 1000" in cluster.ok("unit", "status", "c")
    done = cluster.argosy("unit", "exec", "c", "--", "no-such-program")
    assert done.returncode in (126, 127), done


def test_a_container_gets_secrets_from_the_store(cluster: Cluster, shared_engine: EngineHere) -> None:
    """Secrets arrive as files and variables, are never shown, and are removed with it; a missing one is reported."""
    run = [argosy_command(), "--context", str(cluster.context)]
    subprocess.run(
        [*run, "secret", "set", "pw"], input=b"s3cret\n", check=True, env=environment(cluster.home), timeout=300
    )
    lines = "Secret=pw,mode=0400\nSecret=pw,type=env,target=PW\nExec=/bin/sleep 1000"
    submit(cluster, "s", lines)
    cluster.start("s")
    script = 'cat /run/secrets/pw; echo "$PW"; touch /run/secrets/pw'
    inside = cluster.argosy("unit", "exec", "s", "--", "/bin/sh", "-c", script)
    assert inside.stdout == "s3cret\ns3cret\n"
    assert inside.returncode != 0, "a secret could be written"
    assert (
        "s3cret"
        not in cluster.ok("kv", "ls", "/_argosy/secrets/") + cluster.ok("unit", "status", "s") + cluster.host_logs()
    )
    assert [row["name"] for row in cluster.json("secret", "list")] == ["pw"]
    [machine] = {row["id"] for row in cluster.ask("machine.list") if row["name"] == cluster.row("s")["machine"]}
    files = Path("/run/argosy-secrets") / machine
    assert [path.name for path in files.iterdir()] == ["s.service"]
    cluster.ok("unit", "stop", "s")
    assert list(files.iterdir()) == []
    cluster.ok("secret", "delete", "pw")
    refused = cluster.argosy("unit", "start", "s")
    assert (refused.returncode, "secret pw is not kept in the cluster" in refused.stderr) == (1, True), refused.stderr


def test_the_login_of_a_registry(cluster: Cluster) -> None:
    """The engine sends the login only to the registry that the image names."""
    seen: list[str] = []

    class Registry(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            seen.append(self.headers.get("Authorization", ""))
            self.send_response(401 if not seen[-1] else 404)
            self.send_header("WWW-Authenticate", 'Basic realm="test"')
            self.send_header("Docker-Distribution-Api-Version", "registry/2.0")
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_HEAD = do_GET

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        host = f"127.0.0.1:{server.server_port}"
        run = [
            argosy_command(),
            "--context",
            str(cluster.context),
            "registry",
            "login",
            host,
            "-u",
            "me",
            "--password-stdin",
        ]
        subprocess.run(run, input=b"p4ss\n", check=True, env=environment(cluster.home), timeout=300)
        seen.clear()  # what follows comes from the engine
        cluster.submit("r.service", f"[Container]\nImage={host}/some/thing:1\nRetry=0\n[X-Argosy]\n")
        refused = cluster.argosy("unit", "start", "r")
        assert refused.returncode == 1, refused.stderr
        server.shutdown()
    assert f"Basic {b64encode(b'me:p4ss').decode()}" in seen
    assert [row["name"] for row in cluster.json("registry", "list")] == [host]
    cluster.ok("registry", "logout", host)
    assert cluster.json("registry", "list") == []


@pytest.fixture
def registry() -> Iterator[Registry]:
    """A registry that has ``box:2``, and no other image."""
    with Registry() as made:
        threading.Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


#: The delay is so long that a retried start would outlast the test.
ONCE = "Retry=3\nRetryDelay=1h\nPull=missing"


def test_an_update_fetches_the_image_before_it_stops_the_instance(
    cluster: Cluster, shared_engine: EngineHere, registry: Registry
) -> None:
    """A wrong tag is refused with the engine's reason, and changes nothing; the right one replaces the instance."""
    submit(cluster, "web", "Exec=sleep 1000")
    cluster.start("web")
    [before] = containers(shared_engine)

    def update(tag: str) -> subprocess.CompletedProcess[str]:
        text = f"[Container]\nImage={registry.host}/box:{tag}\nNetwork=host\n{ONCE}\nExec=sleep 1000\n"
        file = cluster.write_unit("web.container", f"{text}[X-Argosy]\n{STAYS}\nUpdate=monitor 0s\n")
        return cluster.argosy("unit", "update", str(file))

    refused = update("wrong")
    assert refused.returncode == 1 and "manifest unknown" in refused.stdout, refused.stdout + refused.stderr
    assert [found["Id"] for found in containers(shared_engine)] == [before["Id"]]
    done = update("2")
    assert done.returncode == 0, done.stdout + done.stderr
    [after] = containers(shared_engine)
    assert after["Image"] == f"{registry.host}/box:2"


def test_the_first_start_with_a_wrong_tag_says_why(cluster: Cluster, registry: Registry) -> None:
    """After ``unit apply``, too."""
    text = f"[Container]\nImage={registry.host}/box:wrong\n{ONCE}\n[X-Argosy]\n{STAYS}\n"
    refused = cluster.argosy("unit", "apply", "--yes", str(cluster.write_unit("first.container", text)))
    assert refused.returncode == 1 and "manifest unknown" in refused.stderr, refused.stdout + refused.stderr


def test_a_container_has_figures(cluster: Cluster, shared_engine: EngineHere) -> None:
    """Its traffic counts only in a network namespace of its own."""
    work = "head -c 20000000 /dev/zero | tail | sleep 1000 & httpd -p 80 -h /bin; while sleep 0.1; do :; done"
    text = f"[Container]\nImage={IMAGE}\nPull=never\nMemory=64M\nExec=sh -c '{work}'\n[X-Argosy]\n{STAYS}\n"
    cluster.ok("unit", "submit", str(cluster.write_unit("own.container", text)))
    submit(cluster, "shared", "Exec=sleep 1000")
    cluster.start("own", "shared")
    [own] = [one for one in containers(shared_engine) if one["Labels"]["argosy.unit"] == "own.service"]
    [network] = own["NetworkSettings"]["Networks"].values()

    def sends() -> bool:
        with urlopen(f"http://{network['IPAddress']}/busybox", timeout=30) as answer:
            answer.read(50_000)
        row = cluster.row("own")
        return (row["network_out_bytes_per_s"] or 0) > 1000 and row["memory_bytes"] > 20_000_000

    wait_until("its traffic and its memory", sends)
    row, shared = cluster.row("own"), cluster.row("shared")
    assert row["cpu"] > 0 and row["memory_bytes"] < row["memory_limit_bytes"] == 64 * 2**20
    assert shared["memory_bytes"] < 20_000_000 and shared["network_in_bytes_per_s"] is None
    page = cluster.http(1, "GET", "/metrics").text
    for name in ("memory_limit_bytes", "network_received_bytes_total", "network_sent_bytes_total"):
        assert f'argosy_unit_{name}{{unit="own.service"}}' in page
    assert any("engine" in disk["uses"] for disk in cluster.json("machine", "show", "m1")["disks"])


@pytest.mark.skipif(not os.access("/dev/kmsg", os.R_OK), reason="the kernel's log cannot be read")
def test_every_kill_for_memory_is_recognized(cluster: Cluster) -> None:
    """The engine misses some of those in which the container ends at once."""
    service = "Restart=always\nRestartSec=0\nStartLimitInterval=1h\nStartLimitBurst=5"
    submit(cluster, "greedy", "Memory=16M", "Exec=tail /dev/zero", service=service)
    cluster.ask("unit.start", units=["greedy"], no_block=True)
    reaches(cluster, "greedy", "failed/failed")
    ends = [event["detail"] for event in cluster.ask("unit.history", unit="greedy") if event["event"] == "ended"]
    assert set(ends) == {"oom-kill, SIGKILL"}
    assert "killed for lack of memory" in cluster.ok("unit", "why", "greedy")
