"""Writes the nftables table that translates virtual addresses to the instances of services.

Each service has a chain, which a verdict map selects.  Chains contain no sets, so that changing one costs little
however many there are.  Only addresses and numbers reach a script, never a name.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network

from .names_table import Instance, Service
from .records import BRIDGE

TABLE = "argosy-services"
#: The group of nfnetlink_log that gets the first packet for an address which this machine does not follow.
LOG_GROUP = 5300
#: The engine's default bridge.
ENGINE_BRIDGE = "docker0"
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
    iifname {{ "lo", "{bridge}", "{engine_bridge}" }} accept
    iifname "br-*" accept
    drop
  }}
  chain prerouting {{
    type nat hook prerouting priority dstnat - 10;
    iifname {{ "{bridge}", "{engine_bridge}" }} ip daddr vmap @services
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


def whole_table(subnet: str, service_range: str, services: Iterable[Service]) -> str:
    """The script that replaces the table; ``subnet``: that of this machine's containers."""
    own = IPv4Network(subnet)
    frame = _FRAME.format(
        table=_TABLE,
        hairpins=", ".join(f"{address} . {address}" for address in list(own.hosts())[1:]),
        group=LOG_GROUP,
        bridge=BRIDGE,
        engine_bridge=ENGINE_BRIDGE,
        services=IPv4Network(service_range),
        resolver=own[1],
    )
    return frame + changes({}, {service.address: service for service in services if service.address})


def changes(before: Mapping[str, Service], after: Mapping[str, Service]) -> str:
    """The script that replaces some services with others, both by virtual address; empty if none differs."""
    lines: list[str] = []
    for address in sorted(before.keys() - after.keys()):
        lines += [f"delete element {_TABLE} {name} {{ {IPv4Address(address)} }}" for name in ("services", "known")]
        lines += [f"{verb} chain {_TABLE} {_chain(address)}" for verb in ("flush", "delete")]
    for address, service in after.items():
        chain = _chain(address)
        serving = service.serving
        if address not in before:
            lines.append(f"add chain {_TABLE} {chain}")
            lines.append(f"add element {_TABLE} services {{ {address} : goto {chain} }}")
            lines.append(f"add element {_TABLE} known {{ {address} }}")
        elif serving == before[address].serving:
            continue
        else:
            lines.append(f"flush chain {_TABLE} {chain}")
        command = f"add rule {_TABLE} {chain} "
        lines += [command + rule for rule in _rules(serving)]
    return "\n".join([*lines, ""])


def _chain(address: str) -> str:
    return f"service-{IPv4Address(address)}"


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
        match = f"{'udp' if protocol == 'udp' else 'tcp'} dport {number:d} "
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
