"""Ends all that a machine still runs for a cluster that has been replaced.  It deletes no data, and can be repeated."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

import docker
import uvloop

from argosy.drivers.containers import engine_networks
from argosy.drivers.containers.fence import end_guard
from argosy.drivers.machine.clock import RealRng
from argosy.drivers.network.resolver_keeper import end_resolver
from argosy.drivers.processes.supervisor import SYSTEMD
from argosy.drivers.steering.local import HostAddresses
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.steering.ports import SteeringError
from kernel.ports.replicated import StorageError
from kernel.util import presence
from transport.handshake import MACHINE, Hello
from transport.identities import HostNet

from ..config import HostConfig
from ..membership import HostError, Membership
from ..ports import HostPorts
from ..removal import Removal
from .takeover import stop_leftovers


def clear_machine(config: HostConfig, folder: Path, former: Membership) -> None:
    """Raises :class:`HostError` or ``OSError`` if anything may be left."""
    removal = Removal(folder, config.engine, former)
    try:
        if uvloop.run(_stop_units(config, folder, former, removal)) == SYSTEMD:
            removal.end_processes()
        removal.remove_containers()
        end_guard(folder)
        end_resolver(folder)
        HostAddresses(folder, (Address.parse(config.ingress_http), Address.parse(config.ingress_https))).drop_all()
        engine_networks.remove_all(folder)
        if presence.exists(folder / "network" / "plan.json"):  # Otherwise another host may manage the network.
            removal.remove_networks()
            removal.remove_interfaces()
            removal.remove_firewall_rules()
        removal.delete_shipped_files()
    except (
        docker.errors.DockerException,
        NetworkError,
        SteeringError,
        StorageError,
        subprocess.SubprocessError,
    ) as error:
        raise OSError(str(error)) from None


async def _stop_units(config: HostConfig, folder: Path, former: Membership, removal: Removal) -> str:
    """Return their supervisor.  The storage's servers outlast the mounts, and those outlast the other units."""
    owner = HostPorts(config, folder, former, lambda: None)
    try:
        rng = RealRng()
        own = Hello(former.cluster, former.machine, "", MACHINE, 0)
        ports = owner.for_actors(rng, HostNet(asyncio.get_running_loop(), own, rng.below, (None, None)), None)
        left, _ = await stop_leftovers(ports, config.name)
        if not left:
            await asyncio.to_thread(removal.unmount_volumes)
            left, _ = await stop_leftovers(ports, config.name, with_storage=True)
        if left:
            raise HostError(f"{', '.join(sorted(left)[:20])} could not be stopped; reboot this machine to rejoin")
        for runner in filter(None, (ports.processes, ports.containers)):
            for unit in runner.existing():
                runner.forget(unit)
        return owner.supervisor
    finally:
        owner.close()
