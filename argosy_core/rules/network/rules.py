"""The firewall rules of the private network: a table of nftables, and two chains of iptables.

Every value in them is a validated address, a number, or the name of one of this machine's interfaces.
"""

from __future__ import annotations

from .plan import Plan
from .ranges import bridge_address
from .records import QUOTED_BRIDGES, Mode

TABLE = "argosy"
#: Argosy's chains in the table ``filter`` of iptables, and for each the chain that jumps to it.
FORWARD = "ARGOSY-FORWARD"
INPUT = "ARGOSY-INPUT"
CALLERS = {FORWARD: "DOCKER-USER", INPUT: "INPUT"}
#: Deletes the table, whether it exists or not.
DELETE_TABLE = f"add table inet {TABLE}\ndelete table inet {TABLE}\n"
#: The engine's other bridges, as nftables and iptables match them.
_ENGINE_BRIDGES = (("docker0", "docker0"), ("br-*", "br-+"))


def table_script(plan: Plan, underlay: str, tunnel: str) -> str:
    """Replaces the table in one transaction.

    ``underlay``: the interface with the machine's address.  ``tunnel``: empty with plain routes.
    """
    config = plan.config
    containers = config.container_range
    link = tunnel or underlay
    clamp = "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu"
    chains = {
        # After connection tracking, and before any address is translated.
        ("arrive", "filter hook prerouting priority mangle"): _arrival_rules(plan, underlay, tunnel),
        ("clamp", "filter hook forward priority mangle"): [
            f"iifname {{ {QUOTED_BRIDGES} }} {clamp}",
            f"oifname {{ {QUOTED_BRIDGES} }} {clamp}",
        ],
        ("leave", "filter hook postrouting priority filter"): [
            f"ip daddr {config.service_range} drop",  # no service has this address
            f'ip daddr {containers} oifname != {{ "lo", {QUOTED_BRIDGES}, "{link}" }} drop',
        ],
        # Before the engine's own masquerading.
        ("translate", "nat hook postrouting priority srcnat - 1"): [
            f'oifname "{link}" ip daddr {containers} ip saddr != {containers} snat ip to {plan.bridge_address}',
            *(
                f'oifname != "{bridge}" ip saddr {subnet} ip daddr != {containers} masquerade'
                for bridge, subnet in plan.bridges.items()
            ),
        ],
    }
    sets = []
    if config.mode is Mode.VXLAN:
        sets = [_peer_set(plan, "ip"), _peer_set(plan, "ip6")]
        chains |= _vxlan_chains(config.port, underlay)
    blocks = [
        f"chain {name} {{\n" + "".join(f"\t{line}\n" for line in (f"type {hook};", *rules)) + "}"
        for (name, hook), rules in chains.items()
    ]
    return DELETE_TABLE + "\n".join([f"table inet {TABLE} {{", *sets, *blocks, "}\n"])


def _arrival_rules(plan: Plan, underlay: str, tunnel: str) -> list[str]:
    """Only the bridges and the link to other machines carry the addresses of containers."""
    containers = plan.config.container_range
    services = plan.config.service_range
    own = f"{{ {', '.join(plan.subnets)} }}"
    inside = f"{{ {containers}, {services} }}"
    local = f"{{ {plan.bridge_address}, {services} }}"
    return [
        'iifname "lo" accept',
        *(
            f'iifname "{bridge}" ip saddr {subnet} ip saddr != {bridge_address(subnet)} accept'
            for bridge, subnet in plan.bridges.items()
        ),
        f"iifname {{ {QUOTED_BRIDGES} }} drop",
        f'iifname "{tunnel or underlay}" ip saddr {containers} ip saddr != {own} ip daddr {own} accept',
        *([f'iifname "{tunnel}" drop'] if tunnel else []),
        f"ip saddr {inside} drop",
        f'iifname "{underlay}" ip daddr {inside} drop',
        "ct state established,related accept",
        *(f'iifname "{bridge}" ip daddr {local} accept' for bridge, _ in _ENGINE_BRIDGES),
        f"ip daddr {inside} drop",
    ]


def _peer_set(plan: Plan, family: str) -> str:
    addresses = sorted({peer.address for peer in plan.peers if (":" in peer.address) == (family == "ip6")})
    elements = f" elements = {{ {', '.join(addresses)} }};" if addresses else ""
    return f"set peers_{family} {{ type {'ipv6_addr' if family == 'ip6' else 'ipv4_addr'};{elements} }}"


def _vxlan_chains(port: int, underlay: str) -> dict[tuple[str, str], list[str]]:
    """VXLAN has no authentication: accept it only from machines, and let no container send it in its machine's name."""
    families = ("ip", "ip6")
    return {
        ("vxlan_in", "filter hook input priority filter"): [
            *(f'udp dport {port} iifname "{underlay}" {ip} saddr @peers_{ip} accept' for ip in families),
            f"udp dport {port} drop",
        ],
        ("vxlan_out", "filter hook forward priority filter"): [
            f"udp dport {port} {ip} daddr @peers_{ip} drop" for ip in families
        ],
    }


def iptables_rules(plan: Plan) -> dict[str, list[str]]:
    """The rules of each chain, as ``iptables -S`` prints them; an accept in another table does not override a drop.

    The engine drops what is forwarded to a bridge.  Clients of published ports from outside are not accepted here: the
    operator's own rules in DOCKER-USER apply to them.  A firewall such as ufw would keep containers from the resolver
    and the metrics listener.
    """
    containers = plan.config.container_range
    translated = "-m conntrack --ctstate DNAT"
    forward = [
        f"-s {containers} -d {containers}",
        *(f"-i {own} {translated}" for own in plan.bridges),
        *(f"-i {bridge} -o {own} {translated}" for own in plan.bridges for _, bridge in _ENGINE_BRIDGES),
    ]
    resolver = [
        f"-d {plan.bridge_address}/32 -i {bridge} -p {protocol} -m {protocol} --dport 53"
        for bridge in (*plan.bridges, "docker0")
        for protocol in ("udp", "tcp")
    ]
    metrics = f"-s {containers} -d {plan.bridge_address}/32 -p tcp -m tcp --dport {plan.metrics_port}"
    matches = {FORWARD: forward, INPUT: [*resolver, metrics] if plan.metrics_port else resolver}
    return {chain: [f"-A {chain} {match} -j ACCEPT" for match in matches[chain]] for chain in CALLERS}
