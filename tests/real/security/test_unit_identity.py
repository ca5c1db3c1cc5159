"""Units on hosts with ``open-keys = false``: each accesses only the keys that its file names."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

import grpc
import pytest

from ...answers import Answer
from ...waiting import wait_until
from ..api.test_grpc import CALL_S, b64, client
from ..cluster import run_argosy
from ..hosts import Hosts

#: Shows what it reads with the token of its file; as a user of its own where the tests may start one.
UNIT = f"""[Service]
{"User=nobody" if os.geteuid() == 0 else ""}
ExecStart=/bin/sh -c 'curl -s -H "Authorization: Bearer $$(cat $$ARGOSY_TOKEN_FILE)" $$ARGOSY_ENDPOINT/v2/keys/config/a; exec sleep 1000'
Restart=always
RestartSec=100ms
[X-Fleet]
MachineMetadata=is={{machine}}
[X-Argosy]
Keys=/config/ read, /services/%p/ write
OnPartition=keep
LostAfter=1h
"""


class ClosedHosts(Hosts):
    """The voter h1 and the agent h2."""

    def found_closed(self) -> None:
        super().found(1, 0, "--no-open-keys", "--metadata", "is=voter")
        self.join(2, "agent", "--metadata", "is=agent")
        wait_until("two machines", lambda: self.ready() == ["h1", "h2"])
        self.ok("kv", "put", "/config/a", "hello")
        self.ok("kv", "put", "/private/a", "hidden")

    def log(self, unit: str) -> str:
        return self.ok("unit", "logs", unit)

    def pid(self, unit: str) -> int:
        """The main process of a unit; 0 while it has none, or its machine is unreachable."""
        return sum(int(row["pid_or_container"] or 0) for row in self.json("unit", "list") if row["unit"] == unit)

    def launch(self, name: str, machine: str) -> dict[str, str]:
        """Start a unit; the environment that its process has."""
        path = self.folder / f"{name}.service"
        path.write_text(UNIT.format(machine=machine))
        self.ok("unit", "start", str(path))
        return self.environment(f"{name}.service")

    def environment(self, unit: str) -> dict[str, str]:
        words = Path(f"/proc/{self.pid(unit)}/environ").read_text().split("\0")
        return dict(word.split("=", 1) for word in words if word)

    def ask(self, number: int, token: str, method: str, path: str, message: object = None) -> Answer:
        """Send an HTTP request to a host, with a token if there is one."""
        connection = HTTPConnection("127.0.0.1", self.port(number), timeout=10)
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        try:
            connection.request(method, path, json.dumps(message) if message is not None else None, headers)
            return Answer.read(connection.getresponse())
        finally:
            connection.close()


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClosedHosts]:
    with ClosedHosts.at_free_ports(tmp_path_factory.mktemp("closed"), 3) as made:
        made.found_closed()
        yield made


def key(text: str, end: str = "") -> dict[str, str]:
    return {"key": b64(text), "range_end": b64(end)}


@pytest.mark.parametrize(("name", "machine"), [("web", "voter"), ("job", "agent")])
def test_a_unit_accesses_only_its_declared_keys_through_every_api(hosts: ClosedHosts, name: str, machine: str) -> None:
    environment = hosts.launch(name, machine)
    token = environment["ARGOSY_TOKEN"]
    wait_until("what the unit read by itself", lambda: '"value":"hello"' in hosts.log(name))
    about = Path(environment["ARGOSY_TOKEN_FILE"]).stat()
    assert about.st_mode & 0o777 == 0o400
    assert about.st_uid == Path(f"/proc/{hosts.pid(f'{name}.service')}").stat().st_uid

    own = f"/services/{name}/1"
    for number in (1, 2):
        assert hosts.ask(number, token, "GET", "/v2/keys/config?recursive=true").status == 200
        assert hosts.ask(number, token, "PUT", f"/v2/keys{own}?value=x").status in (200, 201)
        assert hosts.ask(number, token, "POST", "/v3/kv/range", key("/config/", "/config0")).json()["count"] == "1"
        assert hosts.ask(number, token, "POST", "/v3/kv/put", {**key(own), "value": "eA=="}).status == 200
        for method, path in (
            ("GET", "/v2/keys/private/a"),
            ("GET", "/v2/keys/?recursive=true"),
            ("GET", "/v2/keys/private?wait=true&recursive=true"),
            ("PUT", "/v2/keys/config/a?value=x"),
        ):
            assert hosts.ask(number, token, method, path).status == 401, path
        put = {"request_put": {**key("/config/a"), "value": "eA=="}}
        for path, message in (
            ("kv/range", key("/private/a")),
            ("kv/range", key("/", "0")),
            ("kv/put", put["request_put"]),
            ("kv/txn", {"success": [put]}),
            ("kv/compaction", {"revision": 1}),
            ("lock/lock", {"name": b64("/private")}),
            ("watch", {"create_request": key("/private/a")}),
        ):
            answer = hosts.ask(number, token, "POST", f"/v3/{path}", message)
            assert answer.status == 403 and "Keys=" in answer.text, path


def test_grpc_asks_for_the_token_as_well(hosts: ClosedHosts) -> None:
    token = hosts.launch("rpc", "voter")["ARGOSY_TOKEN"]
    for number in (1, 2):
        with client(f"127.0.0.1:{2378 + hosts.offset + number}") as called:
            read = called.call("etcdserverpb.KV", "Range")
            metadata = [("authorization", f"Bearer {token}")]
            assert read(key("/config/a"), timeout=CALL_S, metadata=metadata)["count"] == 1
            for where, sent in (("/private/a", metadata), ("/config/a", [])):
                with pytest.raises(grpc.RpcError) as refused:
                    read(key(where), timeout=CALL_S, metadata=sent)
                assert refused.value.code() is grpc.StatusCode.PERMISSION_DENIED


@pytest.mark.slow("It checks a guard, and adds little to the merge check.")
def test_without_a_token_no_key_is_accessible(hosts: ClosedHosts) -> None:
    """Neither are leases, locks or watches; health, members and the fleet's states stay readable."""
    for number in (1, 2):
        for method in ("GET", "PUT", "DELETE"):
            refused = hosts.ask(number, "", method, "/v2/keys/config/a")
            assert refused.status == 401 and "open-keys = false" in refused.text
        for path in ("kv/range", "kv/put", "kv/deleterange", "watch", "lock/lock", "election/leader"):
            message = {"create_request": key("/config/a")} if path == "watch" else {}
            assert hosts.ask(number, "", "POST", f"/v3/{path}", message).status == 403, path
        for path in ("lease/grant", "lease/revoke", "lease/keepalive", "lease/leases", "kv/compaction"):
            assert hosts.ask(number, "", "POST", f"/v3/{path}", {}).status == 403, path
        for path in ("/health", "/version", "/v2/members", "/fleet/v1/state", "/metrics"):
            assert hosts.ask(number, "", "GET", path).status == 200, path
        assert hosts.ask(number, "", "POST", "/v3/cluster/member/list", {}).status == 200


def test_the_command_line_uses_the_token_of_its_unit(hosts: ClosedHosts) -> None:
    environment = hosts.launch("cli", "voter")
    unit = {name: environment[name] for name in ("ARGOSY_ENDPOINT", "ARGOSY_TOKEN")}
    done = run_argosy(hosts.folder, "kv", "get", "/config/a", **unit)
    assert done.stdout == "hello\n", done.stderr
    refused = run_argosy(hosts.folder, "kv", "get", "/private/a", **unit)
    assert refused.returncode == 3 and "Keys=" in refused.stderr


def test_a_unit_has_a_token_after_its_host_process_was_replaced(hosts: ClosedHosts) -> None:
    """The running process keeps its own; its next run gets another, which the new host process made."""
    first = hosts.launch("stays", "agent")["ARGOSY_TOKEN"]
    hosts.kill(2)
    hosts.start(2, "--metadata", "is=agent")
    wait_until("the token to be good again", lambda: reads(hosts, first))
    unit = "stays.service"
    pid = wait_until("its process", lambda: hosts.pid(unit))
    os.kill(pid, signal.SIGKILL)
    wait_until("the next run", lambda: hosts.pid(unit) not in (0, pid))
    wait_until("the token of that run", lambda: reads(hosts, hosts.environment(unit)["ARGOSY_TOKEN"]))


def test_a_token_ends_with_its_unit(hosts: ClosedHosts) -> None:
    """It outlives a restart of the process; an operator's restart gives another."""
    first = hosts.launch("end", "agent")["ARGOSY_TOKEN"]
    pid = hosts.pid("end.service")
    os.kill(pid, signal.SIGKILL)
    wait_until("the next run", lambda: hosts.pid("end.service") not in (0, pid))
    assert hosts.environment("end.service")["ARGOSY_TOKEN"] == first
    assert hosts.argosy("unit", "restart", "end").returncode == 0
    second = hosts.environment("end.service")["ARGOSY_TOKEN"]
    assert second != first and reads(hosts, second) and not reads(hosts, first)
    assert hosts.argosy("unit", "destroy", "end").returncode == 0
    assert not reads(hosts, second)


def reads(hosts: ClosedHosts, token: str) -> bool:
    """Whether a token grants access to a key that the unit may read."""
    try:
        return hosts.ask(1, token, "GET", "/v2/keys/config/a").status == 200
    except OSError:
        return False
