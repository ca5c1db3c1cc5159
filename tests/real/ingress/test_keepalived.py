"""The generated files on real keepalived and HAProxy, in two network namespaces without a cluster."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from actors.local.lease import RESTART_S
from argosy.cli.demo.lab.network import in_network
from argosy.drivers.fence import LeaseFile, boottime
from argosy.drivers.ingress.announcer import KeepalivedPort
from argosy.drivers.ingress.control import Control
from argosy_core.rules.ingress import keepalived
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.floating import FLOATING_UNIT, Floating, Holding, Share
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.haproxy.unit import DIRECTORY_VARIABLE
from argosy_core.rules.ingress.proxy import ProxyError
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.execution import SEARCH_PATH
from kernel.util.atomic_file import write_atomically

from ...waiting import wait_until
from ..namespaces import Network, missing
from .clients import needs_haproxy
from .driven import Ingress

needs_keepalived = pytest.mark.skipif(
    not shutil.which("keepalived", path=SEARCH_PATH), reason="apt-get install keepalived"
)
pytestmark = [needs_haproxy, needs_keepalived]


class Member:
    """Its processes, and the threads of its ports, are in its namespace."""

    def __init__(self, folder: Path, stack: ExitStack, network: Network, share: Share) -> None:
        self.name, self.share, self.network = share.name, share, network
        (folder / "ns").mkdir(parents=True)
        (folder / "ns/net").symlink_to(f"/run/netns/{network.space(self.name)}")
        self.lease = LeaseFile(folder / "lease")
        self.ip("address", "replace", "127.0.0.1/8", "dev", "lo")
        with in_network(folder):
            self.ingress = Ingress(folder, stack)
            self.ingress.front = Front(proxy_protocol=share.proxy_protocol)
            self.ingress.apply()
            self.port = KeepalivedPort(folder, Address("", self.ingress.http), Address("", self.ingress.https))
            stack.callback(self.port.close)
            Ingress._call(self.port.prepare, share)
            environment = {"PATH": SEARCH_PATH, DIRECTORY_VARIABLE: self.port.directory}
            argv = parser.load(FLOATING_UNIT, keepalived.unit_file((), ""))[0].exec_start[0].expand(environment)
            self.process = stack.enter_context(subprocess.Popen(argv, env=environment, cwd="/"))
            stack.callback(self.process.terminate)

    def ip(self, *words: str) -> str:
        return subprocess.check_output(self.network.command(self.name, "ip", *words), text=True)

    def holding(self, **changes: Any) -> Holding:
        self.share = replace(self.share, floating=replace(self.share.floating, **changes))
        holding: Holding = Ingress._call(self.port.apply, self.share)
        return holding

    def fall_silent(self, seconds: float) -> None:
        """As if the host process had ended that long ago; :meth:`holding` brings it back."""
        self.holding()
        heartbeat = Path(self.port.directory, keepalived.HEARTBEAT)
        heartbeat.write_text(f"{int(heartbeat.read_text()) - seconds:.0f}")

    def stays(self, state: str) -> None:
        """Watch the state of VRRP for more checks than a takeover needs."""
        priority = Path(self.port.directory, keepalived.PRIORITY)
        for _ in range(6):
            priority.write_text("+" + wait_until("a priority", priority.read_text))  # the same number, spelled anew
            wait_until("the next check", lambda: not priority.read_text().startswith("+"), 30)
            assert Path(self.port.directory, keepalived.STATE).read_text().strip() == state

    def becomes(self, state: str) -> None:
        wait_until(f"{self.name} to be {state}", lambda: self.holding() == Holding(state), 30)


@contextmanager
def pair(folder: Path, subnet: str, **settings: Any) -> Iterator[tuple[Member, Member]]:
    """The holder, and a standby that has joined later with a better rank."""
    if why := missing():
        pytest.skip(why)
    network = Network(["a", "b", "off"], subnet)
    floating = Floating("password", peers=network.addresses, **settings)
    with ExitStack() as stack:
        stack.callback(network.close)
        network.open()
        alone = replace(floating, peers={name: network.addresses[name] for name in ("b", "off")})
        holder = Member(folder / "b", stack, network, Share(alone, "b", "b", ("127.0.0.0/8",)))
        holder.becomes("holding")
        holder.holding(peers=floating.peers)
        standby = Member(folder / "a", stack, network, Share(floating, "a", "a"))
        standby.becomes("standby")
        yield holder, standby


@pytest.mark.parametrize("subnet", ["10.77.0", "fd77::"])
def test_the_addresses_leave_a_haproxy_that_hangs(tmp_path: Path, subnet: str) -> None:
    addresses = ("10.77.0.100", "fd77::100")
    with pair(tmp_path, subnet, addresses=addresses, command="true") as (holder, standby):
        assert all(address in holder.ip("address") for address in addresses)
        worker = Control(Path(holder.ingress.port.directory)).processes().worker
        os.kill(worker, signal.SIGSTOP)
        try:
            holder.becomes("unready")
            standby.becomes("holding")
        finally:
            os.kill(worker, signal.SIGCONT)
        holder.becomes("standby")
        assert all(address in standby.ip("address") and address not in holder.ip("address") for address in addresses)


def test_a_machine_that_is_cut_off_from_its_storage_gives_up_the_address(tmp_path: Path) -> None:
    """Even if it hears no other machine; and it stands again when the guard falls silent."""
    with pair(tmp_path, "10.77.0", addresses=("10.77.0.100",)) as (holder, _):
        holder.network.unplug("a")
        cut_off = Path(holder.port.directory, keepalived.CUT_OFF)

        def has_given_up() -> bool:
            write_atomically(cut_off, f"{int(boottime())}\n".encode())
            return "10.77.0.100" not in holder.ip("address")

        wait_until("the address to go", has_given_up, 30)
        holder.becomes("holding")


@pytest.mark.parametrize(
    ("subnet", "address", "command"),
    [("10.77.0", "10.77.0.100", ""), ("fd77::", "fd77::100", ""), ("10.77.0", "10.77.0.100", "true")],
    ids=["ARP", "NDP", "at a provider"],
)
def test_a_machine_that_was_cut_off_takes_only_a_vacant_address(
    tmp_path: Path, subnet: str, address: str, command: str
) -> None:
    """The guard has killed its container, and refreshes the file no longer."""
    with pair(tmp_path, subnet, addresses=(address,), command=command) as (holder, other), ExitStack() as stack:
        if command:  # unlike a cluster's, this HAProxy listens on loopback, and its port differs between machines
            with in_network(tmp_path / "b"):
                stack.enter_context(socket.create_server(("", other.ingress.http)))
        cut_off = Path(other.port.directory, keepalived.CUT_OFF)
        write_atomically(cut_off, f"{int(boottime())}\n".encode())
        firewall = "ip6tables" if ":" in address else "iptables"
        for chain in ("INPUT", "OUTPUT"):
            subprocess.run(other.network.command("a", firewall, "-A", chain, "-p", "112", "-j", "DROP"), check=True)
        other.becomes("unready")
        silences = cut_off.with_name("silences")

        def has_checked() -> bool:
            assert address not in other.ip("address")
            return silences.exists() and bool(silences.read_text())

        for _ in range(10):  # more checks than a takeover needs
            before = wait_until("a check", lambda: has_checked() and silences.stat().st_mtime_ns, 30)
            wait_until("the next", lambda before=before: has_checked() and silences.stat().st_mtime_ns != before, 30)
        other.lease.renew(1000, 1000)
        wait_until("the lease ends the doubt", lambda: other.holding() and not cut_off.exists())
        other.lease.renew(0, 0)
        write_atomically(cut_off, f"{int(boottime())}\n".encode())
        holder.network.unplug("b")
        other.becomes("holding")
        assert address in other.ip("address")


@pytest.mark.parametrize("subnet", ["10.77.0", "fd77::"])
def test_the_last_holder_runs_the_command_last_and_repeats_one_that_fails(tmp_path: Path, subnet: str) -> None:
    record = tmp_path / "record"
    with pair(tmp_path, subnet, command=f'echo "$ARGOSY_MACHINE_NAME" > {record}') as (first, second):
        assert record.read_text() == "b\n"
        first.network.unplug("a")
        second.becomes("holding")
        assert record.read_text() == "a\n"
        subprocess.check_call(
            first.network.command("hub", "ip", "link", "set", first.network._port("a"), "master", "bridge")
        )
        second.becomes("standby")  # of two holders, the one with the higher address stays
        wait_until("the holder that stays to repeat it", lambda: record.read_text() == "b\n", 30)
        first.process.terminate()
        second.becomes("holding")
        second.holding(command=f"test ! -e {record} || exit 7")
        wait_until("the failure", lambda: "exits with status 7" in second.holding().problem, 30)
        record.unlink()
        second.becomes("holding")
        second.holding(peers={"a": second.network.addresses["a"]}, command=f"touch {record}")
        wait_until(
            "the only machine to hold it", lambda: record.exists() and second.holding() == Holding("holding"), 30
        )


def test_the_address_leaves_a_dead_host_only_for_a_live_one(tmp_path: Path) -> None:
    assert keepalived.SILENT_S_MAX >= RESTART_S
    with pair(tmp_path, "10.77.0", addresses=("10.77.0.100",)) as (first, second):
        first.fall_silent(RESTART_S / 3)
        second.stays("BACKUP")
        for member in second, first:
            member.fall_silent(keepalived.SILENT_S_MAX + 1)
        second.stays("BACKUP")
        assert "10.77.0.100" in first.ip("address")
        second.becomes("holding")
        wait_until("the dead one to yield", lambda: "10.77.0.100" not in first.ip("address"), 30)
        first.becomes("standby")
        first.stays("BACKUP")
        assert "10.77.0.100" in second.ip("address")


def test_an_address_is_replaced_and_one_that_would_do_harm_is_refused(tmp_path: Path) -> None:
    with pair(tmp_path, "10.77.0", addresses=("10.77.0.100",)) as (holder, standby):
        holder.ip("route", "add", "default", "via", "10.77.0.254")
        for last, reason in {
            "0.2": "belongs to",
            "0.254": "belongs to",
            "0.255": "belongs to",
            "9.1": "no network",
        }.items():
            share = replace(holder.share, floating=replace(holder.share.floating, addresses=(f"10.77.{last}",)))
            with pytest.raises(ProxyError, match=reason):
                Ingress._call(holder.port.check, share)
        for member in holder, standby:
            member.holding(addresses=("10.77.0.101",))
        wait_until("the new address", lambda: "10.77.0.101/32" in holder.ip("address"), 30)
        assert "10.77.0.100" not in holder.ip("address")
