"""The nftables rules that keep the containers of different networks apart.

Each script is one transaction.  Nothing from a unit file is in them but addresses.  Pure.
See docs/decisions/network.md#networks-are-sets-of-addresses.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from ipaddress import IPv4Address

from ..records import Record
from .differences import Stamp, difference, element_changes
from .records import QUOTED_BRIDGES, NetworkConfig

TABLE = "argosy-isolation"
PORTS_TABLE = "argosy-ports"
_TABLE = f"ip {TABLE}"
#: Creates the table unless it exists.
ADD_PORTS_TABLE = f"add table bridge {PORTS_TABLE}\n"


def _replaced(family: str, table: str, body: str) -> str:
    return f"table {family} {table}\ndelete table {family} {table}\ntable {family} {table} {{\n{body}}}\n"


def _set(name: str, kind: str, elements: Iterable[str]) -> str:
    listed = ", ".join(sorted(elements))
    return f"set {name} {{ type {kind}; {f'elements = {{ {listed} }};' if listed else ''} }}\n"


def _within(number: int) -> str:
    """Return the rule that lets the members of one network reach each other."""
    return f"ip saddr @network{number} ip daddr @network{number} accept\n"


def rules(config: NetworkConfig, bridge: str, networks: Iterable[Collection[str]], internal: Collection[str]) -> str:
    """The script of :data:`TABLE`.

    ``bridge``: this machine's address on it.  ``networks``: the addresses in each network that has a member here.
    ``internal``: those of this machine's containers that reach nothing else.
    """
    sets = [_set(f"network{number}", "ipv4_addr", members) for number, members in enumerate(networks)]
    shared = "".join(map(_within, range(len(sets))))
    ours = config.container_range
    from_confined, to_confined = (f"ip {side} {ours} ip {side} & 0.0.0.1 == 0.0.0.0" for side in ("saddr", "daddr"))
    chains = f"""
chain forward {{
    type filter hook forward priority filter - 10;
    ip daddr {ours} ip daddr & 0.0.0.255 == 0.0.0.254 accept comment "to the probe of a check"
    ct status dnat ct original ip daddr != {config.service_range} goto others comment "a published port"
    {from_confined} {to_confined} goto between_members
    goto others
}}
chain others {{
    ct direction reply accept
    ct state related accept
    ip saddr @internal drop
    {to_confined} goto to_member
}}
chain between_members {{
    {shared}
    drop
}}
chain to_member {{
    ip saddr {ours} ip saddr & 0.0.0.255 == 0.0.0.1 accept comment "from a machine"
    ct status dnat ct original ip daddr != {config.service_range} accept comment "to a published port"
    drop
}}
chain input {{
    type filter hook input priority filter - 10;
    iifname {{ {QUOTED_BRIDGES} }} ip saddr @internal ip daddr != {bridge} ct direction original drop
}}
"""
    return _replaced("ip", TABLE, "".join(sets) + _set("internal", "ipv4_addr", internal) + chains)


class IsolationTable:
    """Writes the successive scripts of :data:`TABLE`: first the whole table, and then its differences.

    Discard it when a script has failed, or the table is lost.
    """

    def __init__(self, config: NetworkConfig, bridge: str) -> None:
        self.config = config
        self.bridge = bridge
        #: Whether the next script replaces the whole table.
        self.is_new = True
        self._networks: Mapping[str, Sequence[str]] = {}
        self._internal: Sequence[str] = ()
        self._numbers: dict[str, int] = {}  # of the sets, by network
        self._next_number = 0
        self._stamp = Stamp(_TABLE)

    def script(self, networks: Mapping[str, Sequence[str]], internal: Sequence[str]) -> str:
        """Return the script that leads to this state, which is empty if nothing differs.

        The arguments are as for :func:`rules`, and no sequence repeats an address.  A network costs nothing if its
        members are the same object as before.
        """
        if self.is_new:
            self.is_new = False
            self._numbers = {name: number for number, name in enumerate(networks)}
            self._next_number = len(networks)
            script = rules(self.config, self.bridge, networks.values(), internal)
        else:
            script = self._remove(self._networks.keys() - networks.keys())
            for name, members in networks.items():
                if members is not self._networks.get(name):
                    script += self._change(name, members)
            script += element_changes(f"{_TABLE} internal", *difference(self._internal, internal))
        self._networks = dict(networks)
        self._internal = internal
        return self._stamp.add_to(script)

    def _change(self, network: str, members: Sequence[str]) -> str:
        script = ""
        if network not in self._numbers:
            self._numbers[network] = self._next_number
            script += f"add set {_TABLE} network{self._next_number} {{ type ipv4_addr; }}\n"
            script += f"insert rule {_TABLE} between_members {_within(self._next_number)}"
            self._next_number += 1
        removed, added = difference(self._networks.get(network, ()), members)
        return script + element_changes(f"{_TABLE} network{self._numbers[network]}", removed, added)

    def _remove(self, networks: Collection[str]) -> str:
        """Return the commands that remove networks.  Deleting a rule needs its handle, so the chain is rewritten."""
        if not networks:
            return ""
        lines = [f"flush chain {_TABLE} between_members\n"]
        lines += [f"delete set {_TABLE} network{self._numbers.pop(name)}\n" for name in sorted(networks)]
        remaining = [*map(_within, self._numbers.values()), "drop\n"]
        return "".join(lines + [f"add rule {_TABLE} between_members {rule}" for rule in remaining])


def mac_address(address: str) -> str:
    """The Ethernet address of a container.  It follows from the IP address, so neighbours' caches are never wrong."""
    return "02:42:" + IPv4Address(address).packed.hex(":")


class BridgePorts(Record, frozen=True):
    """Which port of the bridge may send from which address."""

    container_range: str = ""
    #: by the name of the port; the address is empty if Argosy has not started its container
    bound: dict[str, str] = {}
    #: the address of a container that is being started: it belongs to whichever port appears
    starting: str = ""

    def settled(self, ports: Iterable[str]) -> BridgePorts:
        """The state once the bridge has these ports, and no container is being started."""
        return BridgePorts(self.container_range, {port: self.bound.get(port, self.starting) for port in ports})


def port_rules(ports: BridgePorts) -> str:
    """The script of :data:`PORTS_TABLE`, which drops forged senders, and everything but IPv4 and ARP."""
    own: Mapping[str, str] = {f'"{port}"': address for port, address in ports.bound.items() if address}
    senders = (f"{port} . {mac_address(address)} . {address}" for port, address in own.items())
    sets = _set("known", "ifname", (f'"{port}"' for port in ports.bound)) + _set("bound", "ifname", own)
    sets += _set("senders", "ifname . ether_addr . ipv4_addr", senders)
    new = ""
    for sender in ("ip saddr", "arp saddr ip") if ports.starting else ():
        new += f"ether saddr {mac_address(ports.starting)} {sender} {ports.starting} accept\n"
        new += f"{sender} {ports.container_range} drop\n"
    chains = f"""
chain prerouting {{
    type filter hook prerouting priority filter;
    iifname @bound goto bound_port
    iifname "veth*" iifname != @known goto new_port
}}
chain bound_port {{
    iifname . ether saddr . ip saddr @senders accept
    iifname . ether saddr . arp saddr ip @senders accept
    drop
}}
chain new_port {{
    {new}
}}
"""
    return _replaced("bridge", PORTS_TABLE, sets + chains)
