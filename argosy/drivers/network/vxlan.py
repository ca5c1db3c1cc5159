"""This machine's VXLAN interface.  It neither learns nor floods: each peer has a static neighbour and forwarding entry.

These functions block.
"""

from __future__ import annotations

import json

from argosy_core.rules.network.plan import VXLAN_INTERFACE, Plan
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.ranges import bridge_address, hardware_address

from .links import Link, run_batch
from .programs import run_program

#: The VXLAN network identifier.
VNI = 7002


def configure_vxlan(plan: Plan, present: Link | None, address: str, mtu: int) -> bool:
    """Create the interface and the entries of the peers; returns whether anything had to change."""
    name = VXLAN_INTERFACE
    port = plan.config.port
    mac = hardware_address(plan.bridge_address)
    commands = []
    if present is not None and (present.port, present.local, present.hardware_address) != (port, address, mac):
        commands = [f"link delete {name}"]
        present = None
    if present is None:
        commands.append(f"link add {name} address {mac} type vxlan id {VNI} local {address} dstport {port} nolearning")
    if present is None or not present.is_up or present.mtu != mtu:
        commands.append(f"link set {name} mtu {mtu} up")
    try:
        has_changed = run_batch(commands)
    except NetworkError as error:
        if "Unknown device type" in str(error):
            raise NetworkError("the kernel has no VXLAN; run: modprobe vxlan") from None
        if "in use" in str(error):
            raise NetworkError(
                f"UDP port {port} is in use; choose another with 'argosy network enable --port'"
            ) from None
        raise
    # One interface sends over IPv4 or over IPv6.
    peers = {
        bridge_address(peer.subnet): peer.address for peer in plan.peers if (":" in peer.address) == (":" in address)
    }
    neighbours = _set_neighbours({gateway: hardware_address(gateway) for gateway in peers})
    destinations = _set_destinations({hardware_address(gateway): remote for gateway, remote in peers.items()})
    return has_changed or neighbours or destinations


def _set_neighbours(wanted: dict[str, str]) -> bool:
    device = f"dev {VXLAN_INTERFACE}"
    rows = json.loads(run_program(["ip", "-json", "-4", "neighbour", "show", *device.split(), "nud", "permanent"]))
    present = {row["dst"]: row["lladdr"] for row in rows}
    return run_batch(
        [f"neighbour delete {ip} {device}" for ip in present if ip not in wanted]
        + [f"neighbour replace {ip} lladdr {mac} {device}" for ip, mac in wanted.items() if present.get(ip) != mac]
    )


def _set_destinations(wanted: dict[str, str]) -> bool:
    device = f"dev {VXLAN_INTERFACE}"
    rows = json.loads(run_program(["bridge", "-json", "fdb", "show", *device.split()]))
    present = {row["mac"]: row["dst"] for row in rows if "dst" in row}
    return run_batch(
        [f"fdb delete {mac} {device}" for mac in present if mac not in wanted]
        + [
            f"fdb replace {mac} {device} dst {ip} self permanent"
            for mac, ip in wanted.items()
            if present.get(mac) != ip
        ],
        "bridge",
    )
