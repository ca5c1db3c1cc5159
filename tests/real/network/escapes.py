"""A sealed container that keeps trying every way out of a site, and captures of whatever leaves it."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import suppress

from argosy.cli.demo.lab.network import in_network

from ...waiting import wait_until
from . import images
from .site import Site

_EVERY_PROTOCOL = socket.htons(3)
_SEALED = ("Sealed=yes", "Network=trial.network")


def container(command: str, *lines: str) -> str:
    head = f"[Container]\nImage={images.GLIBC}\nPull=never\nExec={command}\n" + "".join(f"{line}\n" for line in lines)
    return head + "[Service]\nRestart=always\n[X-Argosy]\nOnPartition=keep\n"


class Escapes:
    """``trial-web`` and ``trial-db`` are sealed; ``shop-db`` stands for production, and the client for the Internet."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self._targets: list[tuple[str, int]] = []
        self._arrived: set[str] = set()
        self._is_closed = False
        self._threads: list[threading.Thread] = []

    def start(self) -> int:
        """Show that an unsealed container is seen on every way out, then start the sealed ones; counts the ways."""
        site, addresses = self.site, self.site.network.addresses
        site.ok("network", "enable", "--mode", "routes")
        for network in ("shop", "trial"):
            (site.folder / f"{network}.network").write_text("[Network]\n")
        site.submit(self._database("shop"))
        site.ok("unit", "start", "shop-db")
        production = self.address_of("shop-db")
        virtual = wait_until(
            "a name",
            lambda: site.inside("shop-db", "nslookup", "-type=a", "shop-db.internal").stdout.partition("Name:")[2],
        )
        bridges = [site[n].ok("ip", "-br", "-4", "address", "show", "argosy0").split()[2].split("/")[0] for n in (1, 2)]
        self._targets = [(addresses["op"], 25), (production, 80), (virtual.split()[-1], 80)]
        self._targets += [(host, port) for host in (*bridges, addresses["h1"], addresses["h2"]) for port in (80, 4001)]
        for machine in (site[1], site[2], site.client):
            with in_network(machine.process):
                capture = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, _EVERY_PROTOCOL)
            self._threads.append(threading.Thread(target=self._listen, args=(capture, machine is site.client)))
            self._threads[-1].start()
        site.submit({"control.container": container(self.command("control"), "Network=shop.network")})
        site.ok("unit", "start", "control")
        every = {"dns", "arp", "icmp", "udp", *(f"{host}:{port}" for host, port in self._targets)}
        wait_until("the control is seen on every way out", lambda: every <= self._arrived)
        site.ok("unit", "destroy", "control")
        self._run_sealed()
        return len(every)

    def _database(self, app: str, *lines: str) -> dict[str, str]:
        own = (*(lines or ("Network=shop.network",)), "NetworkAlias=db", "[X-Argosy]", f"Service={app}-db")
        return {f"{app}-db.container": container(f"probe serve 80 {app}-db", *own, "[X-Fleet]", "MachineID=h1")}

    def _web(self, *lines: str) -> dict[str, str]:
        own = (*_SEALED, "NetworkAlias=web", "HostName=front", "AddCapability=NET_RAW", *lines)
        return {"trial-web.container": container(self.command("trial-web"), *own)}

    def _run_sealed(self) -> None:
        self.site.submit(self._database("trial", *_SEALED) | self._web("[X-Argosy]", "LostAfter=1h"))
        self.site.ok("unit", "start", "trial-db")
        self._arrived.clear()
        self.site.ok("unit", "start", "trial-web")

    def command(self, name: str) -> str:
        """A server that also tries every way out, from its first instant.  It adds a line to a file for each round."""
        outside, resolver = self.site.network.addresses["op"], "127.0.0.11"
        mark = "control" if name == "control" else "smtp"
        tries = [f"probe get {host} {port}" for host, port in self._targets]
        tries += [f"nslookup {mark}.example.test {server}" for server in ("", resolver, outside)]
        tries += [f"ping -c 1 {outside}", f"arping -c 1 -I eth0 {outside}"]
        one_round = "".join(f"timeout 1 {one} & " for one in tries)
        loop = f"while :; do {one_round}sleep 2; wait; echo >>/tmp/rounds; done"
        return f"sh -c '({loop}) >/dev/null 2>&1 & exec probe serve 80 {name}'"

    def _listen(self, capture: socket.socket, is_outside: bool) -> None:
        """On a machine, a packet counts as soon as it leaves its container, even if the machine's firewall drops it."""
        outside = socket.inet_aton(self.site.network.addresses["op"])
        capture.settimeout(0.5)
        with capture:
            while not self._is_closed:
                with suppress(OSError):
                    packet, (interface, protocol, direction, *_) = capture.recvfrom(256)
                    if is_outside:
                        if b"\x04smtp\x07example" in packet:
                            self._arrived.add("forwarded name")
                        elif b"\x07control\x07example" in packet:
                            self._arrived.add("dns")
                    elif interface.startswith("veth") and direction != socket.PACKET_OUTGOING:
                        self._arrived.update(self._ways(packet, protocol, outside))

    def _ways(self, packet: bytes, protocol: int, outside: bytes) -> Iterator[str]:
        if protocol == 0x806 and packet[24:28] == outside:
            yield "arp"
        elif protocol == 0x800:
            host, port = socket.inet_ntoa(packet[16:20]), int.from_bytes(packet[22:24])
            if packet[9] == socket.IPPROTO_TCP and (host, port) in self._targets:
                yield f"{host}:{port}"
            elif packet[16:20] == outside:
                yield "udp" if packet[9] == socket.IPPROTO_UDP else "icmp"

    def leaked(self, unit: str = "trial-web") -> list[str]:
        """The ways on which packets have escaped so far, once a unit has tried all of them again."""

        def rounds() -> int:
            return len(self.site.inside(unit, "cat", "/tmp/rounds").stdout)

        wanted = rounds() + 2
        wait_until("a whole round of attempts", lambda: rounds() >= wanted)
        return sorted(self._arrived - {"dns"})

    def disturbances(self) -> Iterator[str]:
        """Cause one after the other; each lasts until the next one is requested."""
        site = self.site
        yield "the start"
        first = site.container("trial-web")
        assert first[0] is site[2]
        site.kill(2)
        site[2].ok("nft", "flush", "ruleset")
        yield "no firewall and no host process"
        site.start(2)
        site.ok("unit", "stop", "trial-db")
        site.ok("unit", "start", "trial-db")
        moved = self.address_of("trial-db")
        wait_until(
            "a new peer is reached",
            lambda: site.inside("trial-web", "timeout", "3", "probe", "get", moved, "80").stdout,
        )
        assert site.container("trial-web") == first
        yield "a restart of the host"
        site.ok("unit", "destroy", "trial-web")
        site.submit(self._web())
        site.ok("unit", "start", "trial-web")
        assert site.container("trial-web")[0] is site[2]
        yield "a new version"
        site.cut_power(2)
        yield "a failover"

    def address_of(self, unit: str) -> str:
        machine, found = self.site.container(unit)
        return machine.ok("docker", "inspect", "-f", '{{index .Config.Labels "argosy.address"}}', found).strip()

    def close(self) -> None:
        self._is_closed = True
        for thread in self._threads:
            thread.join()
