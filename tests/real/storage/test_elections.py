"""A path between three members is broken, or drops large packets.  Each has a network namespace, but no host."""

from __future__ import annotations

import socket
import uuid
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path

import msgspec
import pytest

from argosy.cli.demo.lab.network import Network, in_network
from argosy.drivers.ceph.servers import detour, elections, firewall
from argosy.drivers.ceph.servers.elections import ElectionWatch, is_electing
from argosy.drivers.network.programs import run_program
from argosy_core.rules.storage.cluster import MONITOR_PORT, Member, Phase, StorageCluster
from argosy_core.rules.storage.server_keys import derive_key
from argosy_core.rules.storage.server_port import Setup
from kernel.errors import Failed

from ...waiting import wait_until
from .lab import GIB, ceph_of, laboratory
from .site import missing

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
MEMBERS = tuple(Member(f"m{n}", f"m{n}", f"10.77.0.{n + 1}", n, GIB, "", True, Phase.READY) for n in range(3))
CLUSTER = StorageCluster(str(uuid.uuid4()), members=MEMBERS)
_DROP_LARGE = "table ip fault { chain in { type filter hook prerouting priority 0; meta length gt 1000 drop; }; }"
_DROP_SECOND = (
    f"table ip fault {{ chain in {{ type filter hook input priority 0; ip saddr {MEMBERS[1].address} drop; }}; "
    f"chain out {{ type filter hook output priority 0; ip daddr {MEMBERS[1].address} drop; }}; }}"
)


class Machines:
    """They are given by number."""

    def __init__(self, network: Network, folder: Path) -> None:
        self._folder = folder
        for member in MEMBERS:  # as in /proc
            (folder / member.name / "ns").mkdir(parents=True)
            (folder / member.name / "ns/net").symlink_to(f"/run/netns/{network.space(member.name)}")

    def on(self, number: int) -> AbstractContextManager[None]:
        return in_network(self._folder / MEMBERS[number].name)

    @contextmanager
    def without_large_packets(self, number: int) -> Iterator[None]:
        with self.on(number):
            run_program(["nft", _DROP_LARGE])
        yield
        with self.on(number):
            run_program(["nft", "delete table ip fault"])

    def connects(self, source: int, target: int) -> bool:
        with self.on(source), socket.socket() as link:
            return link.connect_ex((MEMBERS[target].address, MONITOR_PORT)) == 0


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    network = Network([member.name for member in MEMBERS])
    try:
        network.open()
        yield Machines(network, tmp_path)
    finally:
        network.close()


@pytest.mark.slow("It adds little to the merge check.")
def test_a_monitor_is_refused_only_while_it_disrupts_a_majority(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Listening sockets stand in for the monitors."""
    electing: set[Member] = set()
    monkeypatch.setattr(elections, "is_electing", electing.__contains__)
    watches = [ElectionWatch(Setup(CLUSTER, member, "")) for member in MEMBERS]

    def admits(own: int, other: int) -> bool:
        with machines.on(own):
            watches[own].check()
        return machines.connects(other, own)

    def listen(number: int) -> socket.socket:
        with machines.on(number):
            return socket.create_server(("", MONITOR_PORT), backlog=1000)

    with listen(0), listen(1), machines.without_large_packets(0):
        with listen(2):
            assert admits(1, 0), "the monitors have a quorum"
            electing.update(MEMBERS)
            assert admits(0, 1), "it has no majority without the others"
            wait_until("the refusal", lambda: not admits(1, 0))
            assert machines.connects(2, 1)
        assert admits(1, 0), "the third monitor has stopped"
        monkeypatch.setattr(firewall, "REFUSAL_S", 2)
        with listen(2):
            wait_until("another refusal", lambda: not admits(1, 0))
            wait_until("its end without a renewal", lambda: machines.connects(0, 1), look_s=0.5)


def test_a_monitor_outside_the_quorum_refuses_clients_but_no_monitor(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Listening sockets stand in for the monitors, and the third machine has none."""
    electing = {MEMBERS[0]}
    monkeypatch.setattr(elections, "is_electing", electing.__contains__)
    members = (*MEMBERS[:2], msgspec.structs.replace(MEMBERS[2], is_monitor=False))
    watch = ElectionWatch(Setup(msgspec.structs.replace(CLUSTER, members=members), MEMBERS[0], ""))

    def admitted() -> list[int]:
        with machines.on(0):
            watch.check()
        return [number for number in range(3) if machines.connects(number, 0)]

    with machines.on(0), socket.create_server(("", MONITOR_PORT), backlog=1000):
        assert admitted() == admitted() == [0, 1, 2], "there is no other monitor to go to"
        with machines.on(1), socket.create_server(("", MONITOR_PORT), backlog=1000):
            wait_until("the refusal", lambda: admitted() == [1])
            electing.clear()
            assert admitted() == [0, 1, 2]
            electing.add(MEMBERS[0])
            assert admitted() == [0, 1, 2], "an election may just have begun"


@pytest.mark.parametrize("victim", [0, 1])
def test_the_other_monitors_keep_a_quorum_and_the_third_returns(
    machines: Machines, tmp_path: Path, victim: int
) -> None:
    with laboratory(tmp_path, (GIB,) * 3) as lab, ExitStack() as stack:
        lab.cluster = msgspec.structs.replace(lab.cluster, members=MEMBERS)

        def start(number: int) -> None:
            with machines.on(number):
                lab.start("mon", number)

        def await_quorum(*numbers: int) -> None:
            """It must last for longer than an election."""

            def is_steady() -> bool:
                status = lab.read("quorum_status")
                return status["quorum"] == list(numbers) and status["quorum_age"] >= 6

            with machines.on(2):
                lab.ceph.connect(lab.cluster, "admin", derive_key("seed", "client.admin"))
                lab.until(f"a quorum of {numbers}", is_steady)

        for number, own in enumerate(lab.files):
            own.configure(lab.setup(number))
            own.create_monitor(lab.setup(number))
            start(number)
            watch = ElectionWatch(lab.setup(number))
            with machines.on(number):
                watch.start()
            stack.callback(watch.stop)
        await_quorum(0, 1, 2)
        epoch = lab.read("quorum_status")["election_epoch"]
        with machines.on(2), suppress(Failed):  # The election that follows may swallow the answer.
            lab.ceph.run("mon set election_strategy", strategy="connectivity")
        with machines.on(2):
            lab.until("that election", lambda: lab.read("quorum_status")["election_epoch"] > epoch)
        await_quorum(0, 1, 2)
        assert lab.read("mon dump")["election_strategy"] == 3
        wait_until("the end of all elections", lambda: not any(map(is_electing, MEMBERS)))
        with machines.without_large_packets(victim):
            lab.kill("mon", victim)  # Idle monitors send nothing large until their next election.
            start(victim)
            await_quorum(1 - victim, 2)
        await_quorum(0, 1, 2)


@pytest.mark.parametrize("suite", ["installed", "trixie"])
def test_both_ends_of_a_broken_link_write_three_copies(
    machines: Machines, tmp_path: Path, suite: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The detour begins late, when Ceph has already marked one end down.

    If the monitors elect before their pings have missed the link, one end stays out of the quorum until the repair.
    """
    if suite != "installed":
        ceph_of(suite)
    link = {MEMBERS[0]: MEMBERS[1], MEMBERS[1]: MEMBERS[0]}
    with laboratory(tmp_path, (GIB,) * 3) as lab, machines.on(2):
        start = lab.start

        def start_on_its_machine(kind: str, number: int) -> None:
            with machines.on(number):
                start(kind, number)

        def follow(ends: dict[Member, Member]) -> bool:
            for member in MEMBERS:
                detour.follow(lab.ceph, member, ends)
            survey = lab.survey()
            return all(disk.is_up for disk in survey.disks) and all(group.is_clean for group in survey.groups)

        def write_from_both_ends() -> None:
            for number in (0, 1):
                with machines.on(number):
                    lab.python("for number in range(32): pool.write_full(str(number), b'data')")

        if suite != "installed":
            lab.use(suite)
        monkeypatch.setattr(lab, "start", start_on_its_machine)
        new = tuple(msgspec.structs.replace(member, phase=Phase.CREATING) for member in MEMBERS)
        lab.cluster = msgspec.structs.replace(lab.cluster, members=new)
        lab.create()
        lab.await_clean()

        with machines.on(0):
            run_program(["nft", _DROP_SECOND])
        lab.until("an OSD that is down", lambda: not all(osd["up"] for osd in lab.read("osd dump")["osds"]))
        lab.until("the detour", lambda: follow(link))
        write_from_both_ends()
        lab.until("a steady quorum", lambda: lab.read("quorum_status")["quorum_age"] >= 6)
        assert lab.read("quorum_status")["quorum"] in ([0, 1, 2], [0, 2], [1, 2])

        with machines.on(0):
            run_program(["nft", "delete table ip fault"])
        lab.until("the end of the detour", lambda: follow({}))
        lab.until("all monitors", lambda: lab.read("quorum_status")["quorum"] == [0, 1, 2])
        write_from_both_ends()
        assert all(osd["primary_affinity"] == 1 for osd in lab.read("osd dump")["osds"])
