"""Builds the real ports, through which the actors of a host reach its disk, processes, containers and slots."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from pathlib import Path

from actors.ports import Ports
from argosy.drivers.backup.port import HostBackups
from argosy.drivers.backup.unit_pauses import UnitPauses
from argosy.drivers.boot import SLOTS
from argosy.drivers.ceph.lazy import LazyVolumes
from argosy.drivers.ceph.servers.port import HostStorageServers
from argosy.drivers.containers.port import Containers
from argosy.drivers.figures.port import HostMeter
from argosy.drivers.ingress.announcer import KeepalivedPort
from argosy.drivers.ingress.issuer import HostIssuer
from argosy.drivers.ingress.port import HaproxyPort
from argosy.drivers.local_clients import LocalClients
from argosy.drivers.machine.clock import RealClock, RealRng
from argosy.drivers.network.names import HostNames
from argosy.drivers.network.port import HostNetwork
from argosy.drivers.notify.port import HostSender
from argosy.drivers.slots.loader import running_slot
from argosy.drivers.slots.loader_port import LoaderSlots
from argosy.drivers.slots.port import HostSlots
from argosy.drivers.steering.local import HostAddresses
from argosy.drivers.steering.providers import HostProviders
from argosy.drivers.storage.etcd import EtcdAccess, EtcdClient
from argosy.drivers.storage.event_archive import SqliteArchive
from argosy.drivers.storage.lineage import read_lineage
from argosy.drivers.storage.sealing import SealedFile
from argosy.drivers.units.shipped_files import ShippedFiles, root_of
from argosy.drivers.volumes.port import MachineVolumes
from argosy.drivers.volumes.presence import SeenVolumes
from argosy.drivers.volumes.seen_paths import SeenPaths
from argosy_core.rules.ingress.address import Address
from kernel.util import presence
from kernel.util.host_port import host_of, is_loopback
from transport import tls
from transport.tcp import TcpNet

from .config import HostConfig
from .facts import kernel_command_line
from .membership import HostError, Membership, keyring_path
from .network import network_address
from .store_ports import StorePorts


def keyring_file(config: HostConfig, folder: Path) -> SealedFile:
    """A voter's keyring, sealed by systemd-creds unless ``--seal-keys`` forbids it."""
    path = keyring_path(folder)
    unreadable = tls.PrivateFile(path.with_name("keyring.unreadable"))
    return SealedFile(tls.PrivateFile(path), unreadable, config.seal_keys == "auto")


class HostPorts(StorePorts):
    """Owns the ports of a host.  The constructor raises :class:`HostError` if the machine lacks what is configured."""

    def __init__(self, config: HostConfig, folder: Path, membership: Membership, reboot: Callable[[], None]) -> None:
        """``reboot`` is called to boot the slot that the boot record names."""
        super().__init__(config, folder)
        boot_id = self._processes.boot_id  # A missing supervisor is refused before anything else is opened.
        loop = asyncio.get_running_loop()
        machine = membership.machine
        prefix = f"argosy-{machine[:8]}-"
        label = read_lineage(folder, membership.cluster).first_cluster(machine, membership.cluster)
        self._containers = Containers(config.engine, loop, folder, machine, label, prefix=prefix)
        self.store_listeners = self._containers.store_listeners
        engine = self._containers.engine
        self._presence = SeenVolumes(engine, loop, folder)
        self._paths = SeenPaths(loop, folder)
        self._volumes = MachineVolumes(engine, loop, base=folder, cluster=membership.cluster, seen=self._presence)
        self._backups = HostBackups(folder, config.engine, membership.cluster)
        self._replicated = LazyVolumes(folder / "mounts")
        self._pauses = UnitPauses(folder)
        self._storage_servers = HostStorageServers(folder)
        self._files = ShippedFiles(root_of(folder), boot_id)
        self._events = SqliteArchive(folder / "events" / "events.db", machine)
        self._alarm = tls.PrivateFile(folder / "alarm.json")
        self._meter = HostMeter(folder, config.engine)
        self._etcd = _etcd_client(config) if config.store else None
        self._slots = _slots(config, folder, reboot)
        listeners = Address.parse(config.ingress_http), Address.parse(config.ingress_https)
        self._proxy = HaproxyPort(folder, *listeners, is_local=is_loopback(host_of(config.transport)))
        self._announcer = KeepalivedPort(folder, *listeners)
        self._addresses = HostAddresses(folder, listeners, config.public_address)
        address = network_address(config)
        self._network = HostNetwork(folder, machine, address, config.engine, config.public_address) if address else None
        self._names: HostNames | None = None
        if address or config.dns:
            self._names = HostNames(folder, self._network, config.dns_address, config.dns_forwarders)

    def for_actors(self, rng: RealRng, net: TcpNet, keyring: SealedFile | None) -> Ports:
        """All ports, including those that the host opens earlier."""
        return Ports(
            clock=RealClock(),
            rng=rng,
            disk=self._disk,
            net=net,
            processes=self._processes,
            completeness=self._processes.completeness,
            containers=self._containers,
            bridge=self._containers.bridge,
            images=self._containers.images,
            slots=self._slots,
            keyring=keyring,
            volumes=self._volumes,
            warm_copies=self._volumes.warm_copies,
            backups=self._backups,
            presence=self._presence,
            paths=self._paths,
            replicated=self._replicated.port,
            pauses=self._pauses,
            storage_servers=self._storage_servers,
            files=self._files,
            meter=self._meter,
            events=self._events,
            etcd=self._etcd,
            issuer=HostIssuer(),
            sender=HostSender(),
            alarm=self._alarm,
            proxy=self._proxy,
            announcer=self._announcer,
            providers=HostProviders(),
            local_addresses=self._addresses,
            network=self._network,
            names=self._names,
        )

    def local_clients(self, bridge_address: str) -> LocalClients:
        """Return what identifies the clients on this machine. ``bridge_address`` is the listener's on ``docker0``."""
        return LocalClients(self._base, self._containers.unit_of, self._processes.unit_of_check, bridge_address)

    def close(self) -> None:
        """Close the ports after the actors have stopped; units keep running."""
        self._volumes.close()
        self._presence.close()
        self._replicated.close()
        self._storage_servers.close()
        self._files.close()
        self._meter.close()
        self._events.close()
        self._containers.images.close()
        self._proxy.close()
        self._announcer.close()
        if self._names is not None:
            self._names.close()
        if self._network is not None:
            self._network.close()
        if self._etcd is not None:
            self._etcd.close()


def _etcd_client(config: HostConfig) -> EtcdClient:
    files = (config.store_ca, config.store_certificate, config.store_key)
    for name in (*files, config.store_password):
        if name and not os.access(name, os.R_OK):
            raise HostError(f"--store: {name} cannot be read")
    return EtcdClient(EtcdAccess(config.store_endpoints, *files, config.store_user, config.store_password))


def _slots(config: HostConfig, folder: Path, reboot: Callable[[], None]) -> HostSlots | None:
    """The system images of this machine, if it has two of them."""
    loop = asyncio.get_running_loop()
    if config.efi:
        running = running_slot(kernel_command_line())
        if not running:
            raise HostError(f"--efi {config.efi}: this machine was not started from a system image of Argosy")
        try:
            return LoaderSlots(loop, folder, Path(config.efi), running, reboot)
        except OSError as error:
            raise HostError(f"--efi {config.efi}: {error}") from None
    has_slots = presence.is_dir(folder / "slots")
    devices = dict(zip(SLOTS, config.slot_devices, strict=False))
    if devices and not has_slots:
        raise HostError(
            f"--slot-devices: {folder / 'slots'} does not exist; create it, and start this host with argosy-boot"
        )
    return HostSlots(loop, folder, devices, reboot) if has_slots else None
