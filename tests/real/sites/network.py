"""A network of several sites. Each has a router namespace with a bridge, and a hub joins the routers.

Machine N in site S has the public address 10.77.S.N, and the private address 192.168.S.N, which only its site reaches.
Behind NAT, it has only the private one. There is no route out of the hub.
"""

from __future__ import annotations

import itertools
import subprocess
from collections.abc import Collection, Mapping
from pathlib import Path

from ...waiting import PATIENCE_S
from ..namespaces import HUB, Network
from ..network.images import compiled

_HUB_ADDRESS = "10.77.255.1"
_ROUTER = 254
#: A machine without power is silent, so its router must not answer for it.
_SILENCE = """
table ip silence {
  chain out { type filter hook output priority 0; icmp type destination-unreachable drop; }
}
"""
_NAT = """
table ip home {
  chain out { type nat hook postrouting priority 100; oifname "up0" masquerade; }
  chain in { type filter hook input priority 0; iifname "up0" drop; }
}
"""
_NO_UPLINK = """
table ip uplink {
  chain through { type filter hook forward priority 0; iifname "up0" drop; oifname "up0" drop; }
}
"""
_CUTS = """
table bridge cuts
delete table bridge cuts
table bridge cuts {{
  chain in {{ type filter hook prerouting priority -300; {rules} }}
  chain out {{ type filter hook postrouting priority 300; {rules} }}
}}
"""


class RoutedNetwork(Network):
    """``site_of`` has the site of each machine. Delays and cuts can change at any time, and outlast power cuts."""

    def __init__(self, site_of: Mapping[str, str], behind_nat: Collection[str] = ()) -> None:
        super().__init__(list(site_of))
        self.site_of = dict(site_of)
        self.sites = list(dict.fromkeys(site_of.values()))
        self.public: dict[str, str] = {}
        self.private: dict[str, str] = {}
        for number, (name, site) in enumerate(site_of.items(), 1):
            self.private[name] = self._private(site, number)
            if site not in behind_nat:
                self.public[name] = self._public(site, number)
        #: A host is started at this address, which a test may change to the machine's other one.
        self.addresses = self.private | self.public
        self._behind_nat = behind_nat
        self._delays: dict[frozenset[str], subprocess.Popen[bytes]] = {}
        self._cuts: dict[frozenset[str], str] = {}

    # -- life cycle ------------------------------------------------------------------------

    def open(self) -> None:
        self._add_router(HUB)
        self._ip(HUB, "route add blackhole default")
        for site in self.sites:
            self._add_site(site)
        for name in self.site_of:
            self.add(name)

    def _add_router(self, name: str) -> None:
        subprocess.run(["ip", "netns", "add", self.space(name)], check=True)
        self._set(name, "net.ipv4.ip_forward=1", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.default.rp_filter=0")
        self._nft(name, _SILENCE)

    def _add_site(self, site: str) -> None:
        router = self.router(site)
        address = self._public(site, _ROUTER)
        self._add_router(router)
        self._ip(
            HUB,
            f"link add {router} up type veth peer name up0 netns {self.space(router)}",
            f"address add {_HUB_ADDRESS}/32 dev {router}",
            f"route add {self._public(site, 0)}/24 via {address} dev {router} onlink",
        )
        self._ip(
            router,
            "link set lo up",
            "link set up0 up",
            f"address add {address}/32 dev up0",
            f"route add default via {_HUB_ADDRESS} dev up0 onlink",
            "link add name lan address 02:77:00:00:00:fe up type bridge",
            f"address add {address}/24 dev lan",
            f"address add {self._private(site, _ROUTER)}/24 dev lan",
        )
        if site in self._behind_nat:
            self._nft(router, _NAT)

    def add(self, name: str) -> None:
        site = self.site_of[name]
        hardware = f"02:77:00:00:00:{list(self.site_of).index(name) + 1:02x}"
        gateway = self._public(site, _ROUTER) if name in self.public else self._private(site, _ROUTER)
        subprocess.run(["ip", "netns", "add", self.space(name)], check=True)
        self._ip(
            self.router(site),
            f"link add {self._port(name)} type veth peer name eth0 address {hardware} netns {self.space(name)}",
            f"link set {self._port(name)} master lan up",
        )
        self._ip(
            name,
            *(f"address add {address}/24 dev eth0" for address in self._addresses_of(name)),
            "link set eth0 up",
            "link set lo up",
            f"route add default via {gateway}",
        )

    def unplug(self, name: str) -> None:
        self._ip(self.router(self.site_of[name]), f"link set {self._port(name)} nomaster")

    def remove(self, name: str) -> None:
        self._ip(self.router(self.site_of[name]), f"link delete {self._port(name)}")
        subprocess.run(["ip", "netns", "del", self.space(name)], check=True)

    def close(self) -> None:
        for process in self._delays.values():
            process.communicate(timeout=PATIENCE_S)
        self._delays.clear()
        for site in self.sites:
            subprocess.run(["ip", "netns", "del", self.space(self.router(site))], capture_output=True, check=False)
        super().close()

    # -- distance and faults ---------------------------------------------------------------

    def set_round_trip(self, seconds: float, *sites: str) -> None:
        """Set the round trip between each two of these sites."""
        for one, other in itertools.combinations(sites, 2):
            process = self._delays.get(frozenset((one, other))) or self._start_delay(one, other)
            _set_delay(process, seconds / 2)

    def _start_delay(self, one: str, other: str) -> subprocess.Popen[bytes]:
        table = len(self._delays) + 1
        device = f"delay{table}"
        program = compiled(Path(__file__).with_name("delay.c"), "gcc")
        # The priority keeps the delay exact on a busy computer.
        command = self.command(HUB, "nice", "-n", "-20", str(program), device)
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self._delays[frozenset((one, other))] = process
        _set_delay(process, 0.0)
        self._ip(
            HUB,
            f"link set {device} txqueuelen 10000 up",
            f"route add default dev {device} table {table}",
            f"rule add iif {self.router(one)} to {self._public(other, 0)}/24 table {table}",
            f"rule add iif {self.router(other)} to {self._public(one, 0)}/24 table {table}",
        )
        return process

    def cut_pair(self, one: str, other: str, match: str = "") -> None:
        """Silently drop the packets between two machines; ``match`` narrows that, as ``udp dport 7002`` does."""
        self._cuts[frozenset((one, other))] = match
        self._apply_cuts()

    def heal_pair(self, one: str, other: str) -> None:
        """Undo :meth:`cut_pair`."""
        del self._cuts[frozenset((one, other))]
        self._apply_cuts()

    def _apply_cuts(self) -> None:
        rules = [
            f"ip saddr {source} ip daddr {destination} {match} drop;"
            for pair, match in self._cuts.items()
            for sender, receiver in itertools.permutations(pair)
            for source in self._addresses_of(sender)
            for destination in self._addresses_of(receiver)
        ]
        for site in self.sites:
            self._nft(self.router(site), _CUTS.format(rules=" ".join(rules)))

    def cut_site(self, site: str) -> None:
        """Cut a site off from all others. Its machines still reach each other."""
        self._nft(self.router(site), _NO_UPLINK)

    def heal_site(self, site: str) -> None:
        """Undo :meth:`cut_site`."""
        self._nft(self.router(site), "delete table ip uplink")

    def set_udp_timeout(self, site: str, seconds: int) -> None:
        """Set the time after which the NAT of a site forgets an idle UDP flow."""
        setting = "net.netfilter.nf_conntrack_udp_timeout"
        self._set(self.router(site), f"{setting}={seconds}", f"{setting}_stream={seconds}")

    # -- names and programs ----------------------------------------------------------------

    def router(self, site: str) -> str:
        """Return the name of a site's router, for :meth:`command`."""
        return f"router{self.sites.index(site) + 1}"

    def _public(self, site: str, number: int) -> str:
        return f"10.77.{self.sites.index(site) + 1}.{number}"

    def _private(self, site: str, number: int) -> str:
        return f"192.168.{self.sites.index(site) + 1}.{number}"

    def _addresses_of(self, name: str) -> list[str]:
        return [addresses[name] for addresses in (self.public, self.private) if name in addresses]

    def _ip(self, name: str, *lines: str) -> None:
        subprocess.run(["ip", "-n", self.space(name), "-batch", "-"], input="\n".join(lines), text=True, check=True)

    def _nft(self, name: str, script: str) -> None:
        subprocess.run(self.command(name, "nft", "-f", "-"), input=script + "\n", text=True, check=True)

    def _set(self, name: str, *settings: str) -> None:
        self._inside(self.space(name), "sysctl", "-w", *settings)


def _set_delay(process: subprocess.Popen[bytes], seconds: float) -> None:
    process.stdin.write(b"%d\n" % round(seconds * 1e6))
    assert process.stdout.readline() == b"ok\n", "the program that delays packets has ended"
