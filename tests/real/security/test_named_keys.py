"""With default settings, the kernel tells a host who asks for the keys that a unit names."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..hosts import Hosts

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="Only root can run clients as another user.")

NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
#: It never sends its token, and its health check reads a named key too.
UNIT = """[Service]
User=nobody
ExecStart=/bin/sh -c 'while :; do curl -s $$ARGOSY_ENDPOINT/v2/keys/pay/payout; sleep 0.5; done'
Restart=always
RestartSec=100ms
[X-Fleet]
MachineMetadata=is={role}
[X-Argosy]
Keys=/pay/ write
HealthCheck=exec:/usr/bin/curl -fs ${{ARGOSY_ENDPOINT}}/v2/keys/pay/payout
HealthInterval=1s
OnPartition=keep
LostAfter=1h
"""
MACHINES = pytest.mark.parametrize(("number", "role"), [(1, "voter"), (2, "agent")])


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    with Hosts.at_free_ports(tmp_path_factory.mktemp("named"), 3) as made:
        made.found(1, 0, "--metadata", "is=voter")
        made.join(2, "agent", "--metadata", "is=agent")
        wait_until("two machines", lambda: made.ready() == ["h1", "h2"])
        made.ok("kv", "put", "/pay/payout", "account-1")
        for role in ("voter", "agent"):
            path = made.folder / f"on-{role}.service"
            path.write_text(UNIT.format(role=role))
            made.ok("unit", "start", str(path))
        yield made


def run(*words: str) -> str:
    done = subprocess.run(
        words, capture_output=True, text=True, timeout=PATIENCE_S, check=False, env={"PATH": os.defpath}
    )
    return done.stdout + done.stderr


def curl(hosts: Hosts, number: int, key: str, *options: str) -> tuple[str, ...]:
    return ("curl", "-s", f"http://127.0.0.1:{hosts.port(number)}/v2/keys{key}", *options)


def etcdctl(hosts: Hosts, number: int, *words: str) -> tuple[str, ...]:
    options = (f"--endpoints=127.0.0.1:{hosts.port(number)}", "--dial-timeout=60s", "--command-timeout=60s")
    return ("env", "ETCDCTL_API=3", "etcdctl", *options, *words)


def row_of(hosts: Hosts, unit: str) -> dict[str, str]:
    return next(row for row in hosts.json("unit", "list") if row["unit"] == f"{unit}.service")


@MACHINES
def test_another_user_gets_only_the_other_keys(hosts: Hosts, number: int, role: str) -> None:
    attempts = [
        curl(hosts, number, "/pay/payout", "-XPUT", "-dvalue=account-2"),
        curl(hosts, number, "/?recursive=true"),
        curl(hosts, number, "/pay/payout", "-H", f"X-Argosy-Unit: on-{role}.service"),
        etcdctl(hosts, number, "get", "--prefix", "/"),
        etcdctl(hosts, number, "watch", "--prefix", "/pay/"),
    ]
    for attempt in attempts:
        assert "a unit names it" in run(*NOBODY, *attempt), attempt
    assert '"value":"1"' in run(*NOBODY, *curl(hosts, number, "/free", "-XPUT", "-dvalue=1"))
    assert run(*NOBODY, *etcdctl(hosts, number, "get", "/free")) == "/free\n1\n"


def test_root_has_all_keys_only_on_a_voter_and_outside_containers(hosts: Hosts) -> None:
    assert '"value":"2"' in run(*curl(hosts, 1, "/pay/more", "-XPUT", "-dvalue=2"))
    assert "/pay/more\n2\n" in run(*etcdctl(hosts, 1, "get", "--prefix", "/"))
    assert "a unit names it" in run(*curl(hosts, 2, "/pay/more"))
    assert "a unit names it" in run("unshare", "--pid", "--fork", *curl(hosts, 1, "/pay/more"))


@MACHINES
def test_a_unit_has_its_keys_and_leases_through_grpc(hosts: Hosts, number: int, role: str) -> None:
    def inside(*words: str) -> str:
        return hosts.ok("unit", "exec", f"on-{role}", "--", *etcdctl(hosts, number, *words))

    lease = inside("lease", "grant", "600").split()[1]
    assert "belongs to another service" in run(*NOBODY, *etcdctl(hosts, number, "lease", "revoke", lease))
    assert inside("put", f"/pay/{role}", "1", f"--lease={lease}") == "OK\n"
    assert "revoked" in inside("lease", "revoke", lease)


@MACHINES
def test_a_unit_needs_no_token_also_after_restarts(hosts: Hosts, number: int, role: str) -> None:
    unit = f"on-{role}"

    def await_read(value: str) -> None:
        wait_until("the write", lambda: hosts.argosy("kv", "put", "/pay/payout", value).returncode == 0)
        wait_until("the unit to read its key", lambda: value in hosts.argosy("unit", "logs", unit).stdout)

    await_read(f"first-{role}")
    wait_until("its health check", lambda: row_of(hosts, unit)["health"] == "passing")
    pid = int(row_of(hosts, unit)["pid_or_container"])
    hosts.kill(number)
    hosts.start(number, "--metadata", f"is={role}")
    await_read(f"second-{role}")
    os.kill(pid, signal.SIGKILL)
    wait_until("its end", lambda: not Path(f"/proc/{pid}").exists())
    await_read(f"third-{role}")


@MACHINES
def test_a_watch_without_events_ends_with_its_token(hosts: Hosts, number: int, role: str) -> None:
    token = hosts.ok("unit", "exec", f"on-{role}", "--", "printenv", "ARGOSY_TOKEN").strip()
    watch = curl(hosts, number, "/pay/quiet?wait=true", "-ND-", f"-m{PATIENCE_S}", f"-HAuthorization: Bearer {token}")
    with subprocess.Popen([*NOBODY, *watch], stdout=subprocess.PIPE, text=True, env={"PATH": os.defpath}) as watcher:
        assert "200" in watcher.stdout.readline()
        hosts.ok("unit", "restart", f"on-{role}")
        assert "token has ended" in watcher.stdout.read()
