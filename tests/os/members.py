"""Members of the storage beside a machine in QEMU.  They run in namespaces, since emulated Ceph would be too slow."""

from __future__ import annotations

import time

from argosy.cli.demo.lab.machine import Machine

from ..real.cluster import argosy_command
from .fleet import Fleet
from .machine import SERVER, SUBNET

_ADDRESSES = {f"h{number}": f"{SUBNET}.{10 + number}" for number in (1, 2, 3)}


def add_storage(fleet: Fleet) -> None:
    """Let three machines without Docker join, and enable the storage on them."""
    fleet.machines[0].ssh(f"sudo date --set=@{time.time():.0f}")  # Its slow clock is far behind.
    for name in _ADDRESSES:
        _join(fleet, name)

    def have_joined() -> bool:
        ready = {row["name"] for row in fleet.ask("machine.list") if row["state"] == "ready"}
        return ready.issuperset(_ADDRESSES)

    fleet.watch("the members have joined", have_joined)
    fleet.insist("network", "enable")
    # The members' clocks are compared with that of the endpoint.
    endpoint = f"--endpoint={_ADDRESSES['h1']}:7001"
    fleet.argosy(endpoint, "storage", "enable", "--size=2G", *(f"--machine={name}" for name in _ADDRESSES))


def _join(fleet: Fleet, name: str) -> None:
    rack = fleet.rack
    rack.network.addresses[name] = _ADDRESSES[name]
    rack.network.add(name)
    machine = Machine(rack.folder, rack.network, name, resolver=SERVER)
    rack.cleanup.callback(machine.discard)
    machine.power_on()
    options = {
        "name": name,
        "data-dir": machine.disk / "argosy",
        "transport": f"{machine.address}:7001",
        "supervisor": "built-in",
        "join": f"{fleet.machines[0].address}:7001",
        "token": fleet.insist("cluster", "token", "--role=voter").strip(),
    }
    words = (f"--{option}={value}" for option, value in options.items())
    machine.spawn("env", "-i", "PATH=/usr/sbin:/usr/bin", argosy_command(), "start", *words, log="host")
