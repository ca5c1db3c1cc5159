"""The resolver's process, with a test in the place of the actor.  It forwards only to a server of the test."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import dns.flags
import dns.message
import dns.query
import dns.rrset
import pytest
from dns.rcode import Rcode

from argosy.drivers.machine.interfaces import unused_port
from argosy.drivers.machine.processes import parent_of
from argosy.drivers.network import check, resolver_keeper
from argosy.drivers.network.names import HostNames
from argosy.drivers.resolver import protocol
from argosy.drivers.resolver.clients import LocalSources
from argosy.drivers.resolver.messages import code_of
from argosy.drivers.units.labels import kill_marked
from argosy_core.rules.network.names_port import Demand
from argosy_core.rules.network.names_table import Change, Client, Instance, NetworkNames, Scope, Service, ServicePort

from ...waiting import PATIENCE_S, wait_until
from ..cluster import processes_of

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")
thorough = pytest.mark.thorough("It waits for name servers that do not answer.")


def service(address: str, *instances: str) -> Service:
    ports = (ServicePort("pg", "tcp", 5432, 15432),)
    return Service(address, tuple(Instance("m1", instance, ports) for instance in instances))


class Upstream:
    """A DNS server that knows ``www.example.test`` and ``wiki.internal``."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", 0))
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            query, _, sender = dns.query.receive_udp(self.socket)
            response, name = dns.message.make_response(query), query.question[0].name
            self.asked.append(str(name))
            if str(name) in ("www.example.test.", "wiki.internal.", "slow.cloud.internal."):
                response.answer.append(dns.rrset.from_text(name, 60, "IN", "A", "192.0.2.7"))
            else:
                response.set_rcode(Rcode.SERVFAIL if name[0] == b"failing" else Rcode.NXDOMAIN)
            if name[0] != b"silent":
                delay = 1.5 if name[0] == b"slow" else 0.0
                threading.Timer(delay, self.socket.sendto, (response.to_wire(), sender)).start()


class Host:
    """The port on an event loop of its own; it answers the resolver's questions from ``store``."""

    def __init__(self, folder: Path, forwarders: tuple[tuple[str, int], ...] | None) -> None:
        self.folder, self.port, self.forwarders = folder, unused_port(), forwarders
        self.store = {"db": service("10.160.0.5", "10.128.1.3", "10.128.2.3")}
        self.problems: list[str] = []
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def call(self, work: Callable[[], object]) -> None:
        async def run() -> None:
            work()

        asyncio.run_coroutine_threadsafe(run(), self.loop).result(PATIENCE_S)

    def start(self) -> None:
        self.names = HostNames(self.folder, None, ("127.0.0.1", self.port), self.forwarders)
        demand = Demand(lambda name: self.names.update(Change(None, {name: self.store.get(name)})), print, self._note)
        self.call(lambda: self.names.serve(demand))

    def _note(self, problem: str) -> None:
        self.problems += [problem] if problem else []

    def stop(self) -> None:
        self.call(self.names.close)

    def update(self, change: Change) -> None:
        self.call(lambda: self.names.update(change))

    def ask(self, name: str, kind: str = "A", tcp: bool = False, source: str = "127.0.0.1") -> dns.message.Message:
        send = dns.query.tcp if tcp else dns.query.udp
        return send(dns.message.make_query(name, kind), "127.0.0.1", PATIENCE_S, self.port, source)

    def records(self, name: str, kind: str = "A", tcp: bool = False, source: str = "127.0.0.1") -> list[str]:
        return sorted(str(record) for rrset in self.ask(name, kind, tcp, source).answer for record in rrset)

    def pids(self) -> list[int]:
        """The guard, then the child that serves."""
        pids = [process.pid for process in processes_of(self.folder)]
        return sorted(pids, key=lambda pid: parent_of(pid) in pids)

    def listens(self) -> bool:
        return f":{self.port:04X} " in Path("/proc/net/udp").read_text()


@contextmanager
def running(folder: Path, forwarders: tuple[tuple[str, int], ...] | None = None) -> Iterator[Host]:
    host = Host(folder, forwarders)
    host.start()
    try:
        wait_until("the sockets", host.listens)
        assert not host.pids(), "nothing runs before the first query"
        wait_until("the first answer", lambda: host.records("db"))
        yield host
    finally:
        host.stop()
        kill_marked(str(folder))


@pytest.fixture(scope="module")
def upstream() -> Upstream:
    return Upstream()


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory, upstream: Upstream) -> Iterator[Host]:
    dead = ("127.0.0.1", unused_port())
    with running(tmp_path_factory.mktemp("host"), (dead, upstream.socket.getsockname())) as started:
        yield started


@pytest.mark.parametrize("tcp", [False, True])
def test_a_service_has_an_address_and_srv_records(host: Host, tcp: bool) -> None:
    for name in ("db", "db.internal", "DB.Internal"):
        assert host.records(name, tcp=tcp) == ["10.160.0.5"]
    targets = ["0 1 15432 10-128-1-3.db.internal.", "0 1 15432 10-128-2-3.db.internal."]
    assert host.records("db.internal", "SRV", tcp) == host.records("_pg._tcp.db.internal", "SRV", tcp) == targets
    assert len(host.ask("db.internal", "SRV", tcp).additional) == 2
    assert host.records("10-128-1-3.db.internal", tcp=tcp) == ["10.128.1.3"]
    without = host.ask("db", "AAAA", tcp)
    assert (without.rcode(), without.answer) == (Rcode.NOERROR, [])


def test_a_change_replaces_cached_answers(host: Host) -> None:
    host.store["api"] = service("10.160.0.6", "10.128.1.5")
    assert host.records("instances.api.internal") == host.records("instances.api.internal") == ["10.128.1.5"]
    host.update(Change(None, {"api": service("10.160.0.6", "10.128.1.7")}))
    wait_until("the new instance", lambda: host.records("instances.api.internal") == ["10.128.1.7"])


def test_a_large_answer_is_truncated_over_udp_only(host: Host) -> None:
    host.store["many"] = service("10.160.0.7", *(f"10.128.3.{n}" for n in range(1, 101)))
    assert host.ask("many.internal", "SRV").flags & dns.flags.TC
    assert len(host.records("many.internal", "SRV", tcp=True)) == 100


def test_other_names_are_forwarded_past_a_dead_server(host: Host, upstream: Upstream) -> None:
    assert host.records("www.example.test") == host.records("wiki.internal") == ["192.0.2.7"]
    assert host.ask("nothing.internal").rcode() == Rcode.NXDOMAIN
    assert host.ask("www.example.test", tcp=True).rcode() == Rcode.SERVFAIL, "this server has no TCP"
    assert not {"db.", "db.internal."} & set(upstream.asked)


@thorough
def test_only_the_upstream_server_can_deny_a_name_of_a_cloud(host: Host) -> None:
    codes = [host.ask(f"{label}.cloud.internal").rcode() for label in ("slow", "failing", "silent", "absent")]
    assert codes == [Rcode.NOERROR, Rcode.SERVFAIL, Rcode.SERVFAIL, Rcode.NXDOMAIN]
    assert host.ask("failing").rcode() == Rcode.NXDOMAIN, "systemd-resolved fails for every name of one label"


def test_answers_depend_on_the_networks_of_the_client(host: Host, upstream: Upstream) -> None:
    clients = {"127.0.0.2": Client(("shop",)), "127.0.0.3": Client(("blog",), is_internal=True)}
    host.store |= {"shop-db": service("10.160.0.8"), "blog-db": service("10.160.0.9")}
    networks = {name: NetworkNames({"db": (f"{name}-db",)}) for name in ("shop", "blog")}
    host.update(Change(Scope(clients=clients), {}, dict(networks)))
    wait_until("the alias", lambda: host.records("db", source="127.0.0.2") == ["10.160.0.8"])
    assert [host.records("db", source=f"127.0.0.{n}") for n in (3, 1)] == [["10.160.0.9"], ["10.160.0.5"]]
    assert host.ask("secret.example.test", source="127.0.0.3").rcode() == Rcode.REFUSED
    assert "secret.example.test." not in upstream.asked


def test_malformed_messages_do_not_stop_it(host: Host) -> None:
    pids, query = host.pids(), dns.message.make_query("db", "A").to_wire()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(PATIENCE_S)
        client.connect(("127.0.0.1", host.port))
        for unanswered in (b"", b"x", query[:2] + b"\x80" + query[3:]):
            client.send(unanswered)
        for malformed in (query[:-3], query[:12] + b"\xc0\x0c\0\1\0\1", query[:4] + bytes(8)):
            client.send(malformed)
            assert dns.message.from_wire(client.recv(512)).rcode() == Rcode.FORMERR
    assert host.ask("a\\032b\\255.internal").rcode() == Rcode.NXDOMAIN
    assert host.pids() == pids


def test_only_this_machine_may_ask() -> None:
    sources = LocalSources()
    assert sources.contains("127.0.0.1", "") and sources.contains("10.128.4.9", "10.128.4.0/24")
    assert not sources.contains("10.128.5.9", "10.128.4.0/24") and not sources.contains("192.0.2.1", "10.128.4.0/24")


@pytest.mark.skipif(os.getuid() != 0, reason="needs root")
def test_it_drops_privileges(host: Host) -> None:
    for pid in host.pids():
        status = dict(line.split(":\t", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
        assert status["Uid"].split() == status["Gid"].split() == ["65529"] * 4
        assert (int(status["CapPrm"], 16), status["NoNewPrivs"], status["Groups"].strip()) == (0, "1", "")


def test_the_check_passes_and_queries_are_counted(host: Host) -> None:
    outcome: Future[object] = Future()
    host.call(lambda: host.names.check(lambda line, error: outcome.set_result(error or line)))
    assert outcome.result(PATIENCE_S) == f"the resolver answers at 127.0.0.1:{host.port}, over UDP and TCP"
    wait_until("a report", lambda: host.names.queries.get("answered", 0) >= 3)


def test_the_query_of_a_network_check_stays_on_the_machine(
    host: Host, upstream: Upstream, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(check, "_DNS_PORT", host.port)
    upstream.asked.clear()
    wait_until("an answer", lambda: check._resolves(check._host_socket, "127.0.0.1"))
    assert not upstream.asked


def test_it_outlives_the_host_and_is_replaced(tmp_path: Path) -> None:
    with running(tmp_path) as host:
        assert host.ask("www.example.test").rcode() == Rcode.REFUSED, "without forwarders, nothing is forwarded"
        guard, child = host.pids()
        host.stop()
        assert host.records("db") == ["10.160.0.5"]
        os.kill(child, signal.SIGKILL)
        wait_until("the child to end", lambda: child not in host.pids())
        assert host.records("db") == ["10.160.0.5"], "the next child has the saved table, and no query is lost"
        assert host.ask("new").rcode() == Rcode.SERVFAIL, "nobody can say that it does not exist"

        host.store["new"] = service("10.160.0.10")
        host.start()
        wait_until("the new host to answer", lambda: host.records("new"))
        assert host.pids()[0] == guard

        os.kill(guard, signal.SIGKILL)
        wait_until("a new resolver", lambda: len(pids := host.pids()) == 2 and guard not in pids)
        assert host.records("db") == ["10.160.0.5"]

        guard = host.pids()[0]
        host.stop()
        host.port = unused_port()
        host.start()
        wait_until("a resolver with the new settings", lambda: len(pids := host.pids()) == 2 and guard not in pids)
        assert host.records("db") == ["10.160.0.5"]


@pytest.mark.skipif(os.geteuid() != 0, reason="copying the sockets of another process needs root")
def test_its_successor_has_the_same_sockets(tmp_path: Path, upstream: Upstream) -> None:
    """While a port is closed, the kernel refuses queries, and glibc gives up at once."""

    def inodes() -> list[str]:
        rows = [line.split() for kind in ("udp", "tcp") for line in Path("/proc/net", kind).read_text().splitlines()]
        return [row[9] for row in rows if row[1:3] == [f"0100007F:{host.port:04X}", "00000000:0000"]]

    with running(tmp_path, ()) as host:
        sockets = inodes()
        old = set(host.pids())
        host.stop()
        host.forwarders = (upstream.socket.getsockname(),)
        host.start()
        wait_until("the successor", lambda: (pids := host.pids()) and old.isdisjoint(pids))
        assert host.records("www.example.test") == ["192.0.2.7"]
        assert host.records("db", tcp=True) == ["10.160.0.5"]
        assert len(sockets) == 2 and inodes() == sockets


def test_a_resolver_that_hangs_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with running(tmp_path) as host:
        monkeypatch.setattr(resolver_keeper, "SILENCE_S_MAX", 0.2)
        host.names.queries = {}
        wait_until("a report, after which the shorter limit applies", lambda: host.names.queries)
        os.kill(host.pids()[1], signal.SIGSTOP)
        wait_until("the problem", lambda: host.problems)
        assert host.problems[0].startswith("resolver down: it does not answer")


def test_a_taken_port_is_reported(tmp_path: Path) -> None:
    host = Host(tmp_path, None)
    with closing(socket.create_server(("127.0.0.1", host.port))):
        host.start()
        wait_until("the problem", lambda: host.problems)
        host.stop()
    assert host.problems[0].startswith(f"resolver down: cannot listen at 127.0.0.1:{host.port}: Address already in use")


def test_a_damaged_table_or_one_of_another_boot_is_ignored(tmp_path: Path) -> None:
    path, table = tmp_path / "table", Change(None, {"db": service("10.160.0.5")})
    current = protocol.Saved(protocol.boot_id(), table).dump()
    for content, names in ((current, ["db"]), (current[:-9], []), (protocol.Saved("earlier", table).dump(), [])):
        path.write_bytes(content)
        assert list(protocol.load_table(str(path)).services) == names


class SlowUpstream(asyncio.DatagramProtocol):
    """Answers each query after 0.3 s, without records, unless its name is in a dead domain."""

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, sender: tuple[str, int]) -> None:
        if b"dead" not in data:
            asyncio.get_running_loop().call_later(
                0.3, self._transport.sendto, data[:2] + b"\x81\x80" + data[4:], sender
            )


@thorough
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can enlarge the buffers of sockets")
def test_a_thousand_lookups_succeed_while_another_application_waits_for_a_dead_domain(tmp_path: Path) -> None:
    upstream = ("127.0.0.1", unused_port())
    clients = {f"127.0.0.{number}": Client(application="feeds") for number in (2, 3)}
    with running(tmp_path, (upstream,)) as host, ExitStack() as stack:
        serving = host.loop.create_datagram_endpoint(SlowUpstream, upstream)
        transport, _ = asyncio.run_coroutine_threadsafe(serving, host.loop).result(PATIENCE_S)
        stack.callback(host.call, transport.close)
        host.update(Change(Scope(clients=clients)))

        def send(source: str, name: str) -> socket.socket:
            """Send the queries of 50 lookups, whose answers fit into the buffer of one socket."""
            link = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            link.bind((source, 0))
            link.settimeout(PATIENCE_S)
            query = dns.message.make_query(name, "A").to_wire()
            for number in range(100):
                link.sendto(number.to_bytes(2) + query[2:], ("127.0.0.1", host.port))
            return link

        for source in [*clients] * 4:
            send(source, "host.dead.test")
        links = [send("127.0.0.1", f"host{number}.example.test") for number in range(20)]
        assert {code_of(link.recv(512)) for link in links for _ in range(100)} == {Rcode.NOERROR}
