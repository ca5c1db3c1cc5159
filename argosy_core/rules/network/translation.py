"""Writes the nftables table that translates virtual addresses to the instances of services.

Each service has a chain, which a verdict map selects.  A small service has a rule for each instance, because every map
slows each run of nft a little.  A large one has a *pool*, a map of its instances in which only the differences are
written.  Only addresses and numbers reach a script, never a name.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network

from .differences import difference, element_changes
from .names_table import Instance, Service
from .records import QUOTED_BRIDGES

TABLE = "argosy-services"
#: The group of nfnetlink_log that gets the first packet for an address which this machine does not follow.
LOG_GROUP = 5300
#: The engine's default bridge.
ENGINE_BRIDGE = "docker0"
#: The number of instances from which a service gets a pool, if they all have the same ports.
POOLED_FROM = 16
_TABLE = f"ip {TABLE}"
_OCTET = "(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
#: Matches a valid IPv4 address much faster than ``ipaddress`` parses it.
_ADDRESS = re.compile(rf"{_OCTET}(?:\.{_OCTET}){{3}}")

# A packet that still has a virtual address after the translation has no instance.  It is refused, except the first for
# an unknown address: that is reported to the host process, and its retransmission finds the service.
_FRAME = """\
add table {table}
delete table {table}
table {table} {{
  map services {{ type ipv4_addr : verdict; }}
  set known {{ type ipv4_addr; }}
  set reported {{ type ipv4_addr; flags dynamic, timeout; timeout 5s; size 1024; }}
  set hairpins {{ type ipv4_addr . ipv4_addr; elements = {{ {hairpins} }}; }}
  chain refuse {{
    meta l4proto tcp tcp flags & (syn | ack) != syn reject with tcp reset
    ip daddr != @known ip daddr != @reported add @reported {{ ip daddr }} log group {group} drop
    meta l4proto tcp reject with tcp reset
    reject
  }}
  chain local {{
    iifname {{ "lo", {bridges}, "{engine_bridge}" }} accept
    iifname "br-*" accept
    drop
  }}
  chain prerouting {{
    type nat hook prerouting priority dstnat - 10;
    iifname {{ {bridges}, "{engine_bridge}" }} ip daddr vmap @services
    iifname "br-*" ip daddr vmap @services
  }}
  chain output {{
    type nat hook output priority -110;
    ip daddr vmap @services
  }}
  chain postrouting {{
    type nat hook postrouting priority srcnat - 10;
    ct status dnat ip saddr . ip daddr @hairpins masquerade
  }}
  chain untranslated-forward {{
    type filter hook forward priority filter - 20;
    ip daddr {services} jump refuse
  }}
  chain untranslated-output {{
    type filter hook output priority filter - 20;
    ip daddr {services} jump refuse
  }}
  chain resolver {{
    type filter hook input priority filter - 20;
    ip daddr {resolver} meta l4proto {{ tcp, udp }} th dport 53 jump local
  }}
}}
"""


class Pool:
    """The map of one service, which numbers the addresses of its instances from zero without a gap."""

    def __init__(self, address: str, sample: Instance) -> None:
        """``sample`` is an instance with the ports that all of them have."""
        self.chain = _chain(address)
        self.map = f"{_TABLE} {self.chain}"
        self._sample = sample
        self._slots: list[str] = []

    def edit(self, removed: list[Instance], added: list[Instance]) -> str | None:
        """Return the commands that change the map.  Return None if it would be empty, or an instance does not fit."""
        slots = self._slots
        size = len(slots)
        if size + len(added) == len(removed) or not all(self._fits(instance) for instance in added):
            return None
        slots.extend(_checked(instance.address) for instance in added)
        touched = set(range(size, len(slots)))
        for instance in removed:
            gap = slots.index(instance.address)
            slots[gap] = slots[-1]
            slots.pop()
            touched.update((gap, len(slots)))
        numbers = sorted(touched)
        old = [str(number) for number in numbers if number < size]
        new = [f"{number} : {slots[number]}" for number in numbers if number < len(slots)]
        return element_changes(self.map, old, new)

    def rules(self) -> str:
        """Return the commands that fill the service's empty chain."""
        command = f"add rule {_TABLE} {self.chain} "
        dnat = f"dnat to numgen inc mod {len(self._slots)} map @{self.chain}"
        script = ""
        for port in self._sample.ports:
            if not self._sample.has_own_address or port.number != port.target:
                script += f"{command}{_match(port.protocol, port.number)}{dnat} : {port.target:d}\n"
        return f"{script}{command}{dnat}\n" if self._sample.has_own_address else script

    def _fits(self, instance: Instance) -> bool:
        return instance.has_own_address == self._sample.has_own_address and instance.ports == self._sample.ports


def whole_table(
    subnet: str,
    service_range: str,
    services: Iterable[Service],
    pools: dict[str, Pool] | None = None,
    further: Iterable[str] = (),
) -> str:
    """The script that replaces the table; ``subnet`` and ``further``: those of this machine's containers.

    ``pools`` is as for :func:`changes`, and must be empty.
    """
    own = IPv4Network(subnet)
    containers = [address for one in (own, *map(IPv4Network, further)) for address in list(one.hosts())[1:]]
    frame = _FRAME.format(
        table=_TABLE,
        hairpins=", ".join(f"{address} . {address}" for address in containers),
        group=LOG_GROUP,
        bridges=QUOTED_BRIDGES,
        engine_bridge=ENGINE_BRIDGE,
        services=IPv4Network(service_range),
        resolver=own[1],
    )
    return frame + changes({}, {service.address: service for service in services if service.address}, pools)


def changes(before: Mapping[str, Service], after: Mapping[str, Service], pools: dict[str, Pool] | None = None) -> str:
    """The script that replaces some services with others, both by virtual address; empty if none differs.

    ``pools`` has those of the table by virtual address, and is updated.  Without it, no service gets a pool.
    """
    lines: list[str] = []
    for address in sorted(before.keys() - after.keys()):
        lines += [f"delete element {_TABLE} {name} {{ {IPv4Address(address)} }}\n" for name in ("services", "known")]
        lines += [f"{verb} chain {_TABLE} {_chain(address)}\n" for verb in ("flush", "delete")]
        if pools is not None and address in pools:
            lines.append(f"delete map {pools.pop(address).map}\n")
    for address, service in after.items():
        if address in before:
            lines.append(_change(address, before[address], service, pools))
        else:
            chain = _chain(address)
            lines.append(f"add chain {_TABLE} {chain}\n")
            lines.append(f"add element {_TABLE} services {{ {address} : goto {chain} }}\n")
            lines.append(f"add element {_TABLE} known {{ {address} }}\n")
            lines.append(_fill(address, service.preferred, pools))
    return "".join(lines)


def _change(address: str, before: Service, after: Service, pools: dict[str, Pool] | None) -> str:
    """Return the commands that change the instances of one service."""
    if before.distant or after.distant:
        removed, added = difference(before.preferred, after.preferred)
    else:
        removed, added = difference(before.instances, after.instances)
    removed = [instance for instance in removed if not instance.is_withdrawn]
    added = [instance for instance in added if not instance.is_withdrawn]
    if not removed and not added:
        return ""
    flush = f"flush chain {_TABLE} {_chain(address)}\n"
    if pools is not None and address in pools:
        edits = pools[address].edit(removed, added)
        if edits is not None:
            return flush + edits + pools[address].rules()
    return flush + _fill(address, after.preferred, pools)


def _fill(address: str, serving: list[Instance], pools: dict[str, Pool] | None) -> str:
    """Return the commands that fill the empty chain of a service, and create, replace or delete its pool."""
    old = pools.pop(address, None) if pools is not None else None
    if pools is not None and len(serving) >= POOLED_FROM:
        pool = Pool(address, serving[0])
        elements = pool.edit([], serving)
        if elements is not None:
            pools[address] = pool
            # The modulus is arbitrary: nft has no name for the type of numgen's numbers.
            create = f"add map {pool.map} {{ typeof numgen inc mod 2 : ip daddr; }}\n"
            return (create if old is None else f"flush map {pool.map}\n") + elements + pool.rules()
    command = f"add rule {_TABLE} {_chain(address)} "
    script = "".join(f"{command}{rule}\n" for rule in _rules(serving))
    return script if old is None else f"{script}delete map {old.map}\n"


def _match(protocol: str, number: int) -> str:
    return f"{'udp' if protocol == 'udp' else 'tcp'} dport {number:d} "


def _chain(address: str) -> str:
    return f"service-{_checked(address)}"


def _rules(instances: list[Instance]) -> Iterator[str]:
    """Rules for the ports that are translated, then for all others, which only containers with an address have."""
    whole = [instance for instance in instances if instance.has_own_address]
    targets: dict[tuple[str, int], dict[Instance, int]] = {}
    for instance in instances:
        for port in instance.ports:
            if not instance.has_own_address or port.number != port.target:
                targets.setdefault((port.protocol, port.number), {})[instance] = port.target
    for (protocol, number), ports in sorted(targets.items()):
        every = dict.fromkeys(whole, number) | ports
        match = _match(protocol, number)
        yield from _in_turn(match, [f"{_checked(target.address)}:{port:d}" for target, port in every.items()])
    yield from _in_turn("", [_checked(instance.address) for instance in whole])


def _checked(address: str) -> str:
    """Return an IPv4 address for use in a script.  Any other text raises ``ValueError``."""
    return address if _ADDRESS.fullmatch(address) else str(IPv4Address(address))


def _in_turn(match: str, targets: list[str]) -> Iterator[str]:
    """Round robin: of n targets, the first takes every nth connection, and leaves the rest to the others."""
    for position, target in enumerate(targets):
        yield f"{match}{_every_nth(len(targets) - position)}dnat to {target}"


@lru_cache(1_024)
def _every_nth(count: int) -> str:
    """Return the condition that selects one of so many connections."""
    return f"numgen inc mod {count} == 0 " if count > 1 else ""
