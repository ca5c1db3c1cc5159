"""One host process: opens its listeners, starts its actors, and stops them.

What it is made of lies beside it: :mod:`host.config`, :mod:`host.membership`, :mod:`host.join`,
:mod:`host.listeners`, :mod:`host.addresses` and :mod:`host.shutdown`.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import subprocess
import sys
from collections.abc import Coroutine, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import uvloop

from actors.agent.server import is_known
from actors.host_actors import LIMIT, Environment, HostActors, boot, boot_agent, boot_replica
from actors.machine import Identity, RecordChanged
from actors.operator.command import Command
from actors.ports import Ports
from actors.replica.messages import Propose, Status
from actors.replica.state import PeerSettings
from fleet import version
from fleet.cluster import cloud
from gateway.agent_proxy import AgentProxy
from gateway.policy import FleetAccess
from gateway.relay import Relay
from gateway.server import Gateway
from kernel.boot_record import SlotImage
from kernel.dispatch import LoopDispatcher, PoolDispatcher
from kernel.host_port import join_host_port
from kernel.ports import DiskError
from metrics.exporter import Exporter
from metrics.process import process_metrics
from metrics.sample import Sample
from runners.boot import REBOOT, SLOTS
from runners.containers.port import Containers
from runners.machine import descriptors, garbage_collector, priority
from runners.machine.clock import RealClock, RealRng
from runners.machine.facts import architecture, systemd_version
from runners.processes.supervisor import make_processes
from runners.slots import verity
from runners.slots.loader import running_hash, running_slot
from runners.slots.loader_port import LoaderSlots
from runners.slots.port import HostSlots
from runners.storage.disk import RealDisk
from runners.storage.etcd import EtcdAccess, EtcdClient
from runners.storage.sealing import SealedFile
from runners.volumes.port import MachineVolumes
from transport import tls
from transport.handshake import AGENT, MACHINE
from transport.identity import IdentityFolder
from transport.tcp import TcpNet

from .addresses import ask, check_agent, follow_voters, publish_addresses
from .certificates import CertificateKeeper
from .config import HostConfig
from .join import join_cluster
from .listeners import container_endpoint, host_names, listen_addresses, published, resolve, socket_paths
from .membership import HostError, Membership, found_cluster, lock_directory
from .self_check import SelfCheck
from .shutdown import is_machine_stopping, prepare_restart, reboot, transfer_leadership

logger = logging.getLogger("argosy.host")
#: What runs: the release in whose slot this is, or what was installed.
VERSION = os.environ.get("ARGOSY_RELEASE") or version.VERSION
#: Where cloud-init describes the machine.
_INSTANCE = Path("/run/cloud-init/instance-data.json")
_COMMAND_LINE = Path("/proc/cmdline")
#: Seconds between two checks whether the kernel has found the system partition damaged.
SYSTEM_CHECK_S = 30.0


@dataclass(frozen=True, slots=True)
class StoreOnly:
    """How a host is started that has the store and no fleet, as the program ``etcd`` does."""

    settings: PeerSettings
    urls: str  # a comma list: where clients are told to find this member
    #: a command of the store that sets how much history it keeps
    history: list[Any] | None


class HostProcess:
    """The running host; with ``store_only`` a member of the store and its API, without units."""

    # Set by start().
    net: TcpNet
    company: HostActors
    volumes: MachineVolumes

    def __init__(
        self, config: HostConfig, folder: Path, membership: Membership, store_only: StoreOnly | None = None
    ) -> None:
        self.config = config
        self.folder = folder
        self.membership = membership
        self.exit_status = 0
        self._store_only = store_only
        self._is_agent = membership.role == AGENT
        self._loop = asyncio.get_running_loop()
        #: why the host ends; None when it was told to
        self.ended: asyncio.Future[BaseException | None] = self._loop.create_future()
        self._supervisor = ""  # what runs the processes of units
        self._is_system_damaged = False
        self._keeps_units = False  # for the next host process
        self._keeper: CertificateKeeper | None = None  # None in a cluster without TLS
        self._self_check: SelfCheck | None = None  # None where only the store runs
        self._etcd: EtcdClient | None = None
        self._tasks: list[asyncio.Task[None]] = []

    # -- ending ------------------------------------------------------------------------------

    def end(self, error: BaseException | None = None) -> None:
        """Let the process end."""
        if not self.ended.done():
            self.ended.set_result(error)

    def restart(self) -> None:
        """Let the process end, and keep the units for the next one."""
        self._keeps_units = True
        self.end()

    def _reboot(self) -> None:
        """Start the machine anew as configured, or end, so that the launcher starts what the boot record names."""
        if self.config.reboot_command:
            self._run(reboot(self.config.reboot_command))
        else:
            self.exit_status = REBOOT
            self.restart()

    async def stop(self) -> None:
        """Transfer leadership and stop the actors; after :meth:`restart` the units stay with their shims."""
        for task in self._tasks:
            task.cancel()
        if self._keeps_units and self.company.machine is not None and not await is_machine_stopping():
            await prepare_restart(self.company.machine)
        if not self._is_agent and self.ended.done() and self.ended.result() is None:
            await transfer_leadership(self.company.raft)
        self.company.system.stop()
        await asyncio.sleep(0.05)
        self.volumes.close()
        if self._etcd is not None:
            self._etcd.close()
        await self.net.close()

    # -- starting ----------------------------------------------------------------------------

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a task until the host stops."""
        self._tasks.append(self._loop.create_task(work))

    async def start(self) -> None:
        """Open the listeners and start the actors; raises :class:`HostError`."""
        addresses = listen_addresses(self.config)
        keyring = None if self._is_agent or self._store_only else self._keyring()
        unsealing = self._loop.run_in_executor(None, keyring.open) if keyring is not None else None
        rng = RealRng()
        await self._open_transport(rng)
        ports = self._ports(rng, keyring)
        if unsealing is not None and (self.folder / "identity" / "keyring").exists():  # a new host does not wait
            await unsealing
        self.company = self._boot(ports, addresses)
        self.net.on_link(self.company.router.link_changed)
        self.company.router.client_of = self.net.client_of
        if self._keeper is not None:
            self._run(self._keeper.run())
        if self.config.efi:
            self._run(self._watch_system())
        if self._store_only is None:
            problems = self.company.system.problems
            self._self_check = SelfCheck(problems, self.folder, not self._is_agent, self._certificate_end)
            self._run(self._self_check.run())
            await self._serve_clients(addresses)
            self._run(self._introduce())
        else:  # as etcd: no client is served before this member's addresses are known
            self._run(self._introduce_and_serve(self._store_only, addresses))

    def _keyring(self) -> SealedFile:
        path = self.folder / "identity" / "keyring"
        unreadable = tls.PrivateFile(path.with_name("keyring.unreadable"))
        return SealedFile(tls.PrivateFile(path), unreadable, self.config.seal_keys == "auto")

    async def _open_transport(self, rng: RealRng) -> None:
        member, identity_dir = self.membership, self.folder / "identity"
        server_tls = client_tls = None
        if member.secure:
            server_tls, client_tls = tls.server_context(identity_dir), tls.client_context(identity_dir)
            self._keeper = CertificateKeeper(
                IdentityFolder(identity_dir),
                member.machine,
                member.role,
                (server_tls, client_tls),
                lambda: ask(self.company.raft, Status()),
                self._ask_control,
                self._record_changed,
            )
        role = AGENT if self._is_agent else MACHINE
        self.net = TcpNet(
            self._loop, member.cluster, member.machine, rng.token(), rng.below, server_tls, client_tls, role
        )
        try:
            await self.net.serve(*resolve(self.config.transport))
        except OSError as error:
            raise HostError(f"--transport {self.config.transport}: {error.strerror or error}") from None

    async def _ask_control(self, machine: str, command: Command) -> Any:
        """The answer of a machine's control actor."""
        is_own = machine == self.membership.machine
        return await ask(self.company.control if is_own else self.company.router.ref(machine, "control"), command)

    async def _watch_system(self) -> None:
        """Report to the cluster when dm-verity has found a damaged block."""
        while not self._is_system_damaged:
            await asyncio.sleep(SYSTEM_CHECK_S)
            try:
                self._is_system_damaged = await asyncio.to_thread(verity.is_damaged)
            except (OSError, subprocess.SubprocessError) as error:
                logger.warning("the state of the system partition is unknown: %s", error)
        text = "system damaged: its partition does not match its hash; install a release, or reinstall this machine"
        self.company.system.problems.report("system", text)

    def _certificate_end(self) -> float:
        return self._keeper.certificate_end() if self._keeper is not None else 0.0

    def _record_changed(self) -> None:
        if self.company.machine is not None:
            self.company.machine.offer(RecordChanged())

    def _ports(self, rng: RealRng, keyring: SealedFile | None) -> Ports:
        """What the actors reach the world through."""
        loop, folder, config, member = self._loop, self.folder, self.config, self.membership
        disk = RealDisk(loop, folder / "raft")
        try:
            processes = make_processes(config.supervisor, loop, folder)
        except ValueError as error:
            raise HostError(f"--supervisor {config.supervisor}: {error}") from None
        self._supervisor = processes.supervisor
        prefix = f"argosy-{member.machine[:8]}-"
        containers = Containers(config.engine, loop, folder, member.machine, member.cluster, prefix=prefix)
        self.volumes = MachineVolumes(containers.engine, loop)
        if config.store:
            self._etcd = self._open_etcd()
        slots = self._slots()
        return Ports(RealClock(), rng, disk, self.net, processes, containers, slots, keyring, self.volumes, self._etcd)

    def _open_etcd(self) -> EtcdClient:
        config = self.config
        names = (config.store_ca, config.store_certificate, config.store_key)
        for name in (*names, config.store_password):
            if name and not os.access(name, os.R_OK):
                raise HostError(f"--store: {name} cannot be read")
        return EtcdClient(EtcdAccess(config.store_endpoints, *names, config.store_user, config.store_password))

    def _slots(self) -> HostSlots | None:
        """The system images of this machine, if it has two of them."""
        folder, config = self.folder, self.config
        if config.efi:
            running = running_slot(_COMMAND_LINE.read_text())
            if not running:
                raise HostError(f"--efi {config.efi}: this machine was not started from a system image of Argosy")
            try:
                return LoaderSlots(self._loop, folder, Path(config.efi), running, self._reboot)
            except OSError as error:
                raise HostError(f"--efi {config.efi}: {error}") from None
        has_slots = (folder / "slots").is_dir()
        devices = dict(zip(SLOTS, config.slot_devices, strict=False))
        if devices and not has_slots:
            raise HostError(
                f"--slot-devices: {folder / 'slots'} does not exist; make it, and start this host by argosy-boot"
            )
        return HostSlots(self._loop, folder, devices, self._reboot) if has_slots else None

    def _boot(self, ports: Ports, addresses: list[tuple[str, int]]) -> HostActors:
        """Start the actors."""
        config, member = self.config, self.membership
        dispatcher, pool = LoopDispatcher(self._loop), PoolDispatcher(config.name)
        authority = IdentityFolder(self.folder / "identity") if member.secure else None
        environment = Environment(member.cluster, ports, dispatcher, pool, authority, self.end, config.store_prefix)
        if self._store_only is not None:
            return boot_replica(environment, member.machine, config.name, VERSION, self._store_only.settings)
        image = ports.slots.record().image(ports.slots.running) if ports.slots else SlotImage()
        identity = Identity(
            id=member.machine,
            name=config.name,
            address=config.transport,
            endpoint=f"http://{join_host_port(*addresses[0])}" if addresses else "",
            host=config.advertise or resolve(config.transport)[0],
            metadata={**_cloud_labels(), **config.metadata},
            role=member.role,
            version=image.version or VERSION,
            container_endpoint=container_endpoint(config, addresses),
            cpus=float(len(os.sched_getaffinity(0))),
            memory=os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"),
            architecture=architecture(),
            systemd=systemd_version(),
            supervisor=self._supervisor,
            slot=ports.slots.running if ports.slots else "",
            system=running_hash(_COMMAND_LINE.read_text()) if config.efi else image.manifest,
            is_system_damaged=lambda: self._is_system_damaged,
            certificate_end=self._certificate_end,
        )
        if self._is_agent:
            return boot_agent(environment, identity, member.seeds)
        return boot(environment, identity, PeerSettings(seeds=tuple(member.seeds.items())))

    async def _introduce(self) -> None:
        """Tell the cluster this host's addresses, and remember those of the others."""
        raft, member = self.company.raft, self.membership
        if not self._is_agent:
            await publish_addresses(raft, self.folder, member, self.config.member, may_promote=False)
            return
        try:
            await check_agent(raft, member.machine, self.config)
        except HostError as error:
            self.end(error)
        await follow_voters(raft, self.folder, member)

    async def _introduce_and_serve(self, store_only: StoreOnly, addresses: list[tuple[str, int]]) -> None:
        raft, config = self.company.raft, self.config
        try:
            member = (config.name, config.transport, store_only.urls)
            await publish_addresses(raft, self.folder, self.membership, member, may_promote=True)
            if store_only.history is not None:
                try:
                    await ask(raft, Propose(store_only.history))
                except Exception as error:
                    logger.warning("how much history is kept could not be set: %s", error)
            await self._serve_clients(addresses)
        except (HostError, OSError) as error:
            self.end(error)

    # -- serving clients ---------------------------------------------------------------------

    async def _serve_clients(self, addresses: list[tuple[str, int]]) -> None:
        """Start what answers HTTP and gRPC, and wait until it listens."""
        company, config = self.company, self.config
        opened: asyncio.Future[None] = self._loop.create_future()

        def on_open(error: BaseException | None) -> None:
            if opened.done():  # the actor was restarted
                if error is not None:
                    self.end(error)
            elif error is not None:
                opened.set_exception(HostError(str(error)))
            else:
                opened.set_result(None)

        fleet = FleetAccess(
            company.control, socket_paths(self.folder), host_names(config), config.locksmith_clients, config.open_keys
        )
        raft, router, exporter = company.raft, company.router, self._exporter()
        if self._is_agent:
            company.system.spawn(
                AgentProxy, self._loop, addresses, raft, router, exporter, on_open, fleet, name="gateway"
            )
        else:
            gateway = company.system.spawn(
                Gateway,
                self._loop,
                addresses,
                self.membership.cluster,
                self.membership.secure,
                raft,
                exporter,
                on_open,
                None if self._store_only else fleet,
                name="gateway",
            )
            company.system.spawn(
                Relay,
                lambda: gateway._mailbox.actor.server,  # type: ignore[union-attr]  # it may have been restarted
                lambda agent: is_known(raft, agent),
                name="relay",
                limit=LIMIT,
            )
        await opened

    def _exporter(self) -> Exporter:
        """What answers ``/metrics``."""
        company, net = self.company, self.net

        def of_net() -> Iterator[Sample]:
            return net.metrics(company.raft.view.names())

        sources = [company.system.metrics, company.router.metrics, of_net, process_metrics]
        return Exporter(*sources, *[part.metrics for part in (self._keeper, self._self_check) if part is not None])


def _cloud_labels() -> dict[str, str]:
    """What the machine's cloud says of it; empty without cloud-init."""
    try:
        return cloud.labels(_INSTANCE.read_bytes())
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        logger.warning("%s: the machine gets no labels from its cloud: %s", _INSTANCE, error)
        return {}


def run(config: HostConfig) -> int:
    """Run one host until it is told to stop; returns the exit status, raises :class:`HostError`."""
    folder = Path(config.data_dir).absolute()
    lock_directory(folder)
    config.transport = published(config.transport)
    membership = Membership.load(folder)
    if membership is None:
        if config.bootstrap:
            membership = found_cluster(config, folder)
        elif config.join:
            membership = join_cluster(config, folder)
        else:
            raise HostError(
                f"{folder} belongs to no cluster yet: --bootstrap founds one, --join ADDR --token T joins one"
            )
    if config.resync:
        from .repair import resync

        aside = resync(config, folder, membership)
        logger.warning("the old state lies in %s; it is rebuilt from the others", aside)
    return serve(config, folder, membership)


def serve(config: HostConfig, folder: Path, membership: Membership, store_only: StoreOnly | None = None) -> int:
    """Run a host whose directory is locked and whose membership is known; returns the exit status."""
    priority.raise_host()
    descriptors.raise_limit()
    sys.setswitchinterval(1e-4)  # a busy thread must not hold up the thread that syncs

    async def main() -> int:
        host = HostProcess(config, folder, membership, store_only)
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, host.restart)
        loop.add_signal_handler(signal.SIGINT, host.end)
        await host.start()
        _write_pid(folder / "host.pid")
        garbage_collector.tune()
        logger.info("host %s is up: transport %s, HTTP %s", config.name, config.transport, ", ".join(config.client))
        error = await host.ended
        await host.stop()
        return host.exit_status if error is None else _failed(config, error)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        try:
            return runner.run(main())
        except (HostError, DiskError, tls.IdentityError, OSError) as error:
            return _failed(config, error)


def _write_pid(path: Path) -> None:
    """A host on a full disk runs without this file, so that it can keep its units and report the problem."""
    try:
        tls.write_private(path, f"{os.getpid()}\n".encode())
    except OSError as error:
        logger.warning("%s could not be written: %s", path, error.strerror)
        path.unlink(missing_ok=True)  # it names the previous process


def _failed(config: HostConfig, error: BaseException) -> int:
    print(f"argosy: host {config.name} ended: {error}", file=sys.stderr)
    return 1
