"""The life cycle of a host process: the order in which its parts start and stop, and its exit status.

The parts are the other modules of this package.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import sys
from collections.abc import Coroutine
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import uvloop

from actors.host_actors import Environment, HostActors, boot, boot_agent, boot_replica
from actors.machine import RecordChanged
from actors.operator.command import Command
from actors.ports import Ports
from actors.replica.messages import Status
from actors.replica.state import PeerSettings
from actors.stand_in.stand_in import StandIn
from gateway.http.tls import ClientTls
from gateway.metrics_server import MetricsServer
from kernel.dispatch import LoopDispatcher, PoolDispatcher
from kernel.ports import DiskError
from metrics.exporter import Exporter
from runners.boot import REBOOT
from runners.machine import descriptors, garbage_collector, priority
from runners.machine.clock import RealRng
from runners.machine.distribution import HostDistribution, is_system_service
from runners.machine.turn_meter import TurnMeter
from runners.storage.sealing import SealedFile
from transport import tls
from transport.handshake import AGENT, MACHINE, Hello
from transport.identities import HostNet
from transport.identity import IdentityFolder

from .addresses import ask, await_founding, check_agent, find_moved, follow_voters, keep_published, publish_addresses
from .api import ClientApi, make_exporter, serve_metrics
from .certificates import CertificateKeeper
from .client_tls import ServerCertificate, client_tls, expiry_metrics
from .config import HostConfig
from .data_directory import check_data
from .facts import VERSION, machine_identity
from .identity import IdentityGuard
from .join import join_cluster
from .listeners import listen_addresses, member_of, published, resolve, tls_names
from .membership import HostError, Membership, found_cluster, keyring_path, lock_directory
from .ports import HostPorts, keyring_file
from .recovery.keeper import LineageKeeper
from .self_check import SelfCheck
from .shutdown import (
    cancel_other_tasks,
    is_machine_stopping,
    keep_serving,
    prepare_restart,
    reboot,
    stop_units,
    transfer_leadership,
)
from .store_only import StoreOnly, announce_readiness
from .system_check import SystemCheck
from .watchdog import Watchdog

logger = logging.getLogger("argosy.host")


class HostProcess:
    """The running host; with ``store_only`` a member of the store and its API, without units."""

    # Set by start().
    net: HostNet
    actors: HostActors
    _host_ports: HostPorts
    _watchdog: Watchdog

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
        #: why the host ends; None for a requested stop
        self.ended: asyncio.Future[BaseException | None] = self._loop.create_future()
        self._system_check = SystemCheck()
        self._keeps_units = False  # for the next host process
        self._keeper: CertificateKeeper | None = None  # None in a cluster without TLS
        self._self_check: SelfCheck | None = None  # None where only the store runs
        self._client_tls: ClientTls | None = None
        self._peer_tls = store_only.peer_tls if store_only is not None else None
        self._metrics: MetricsServer | None = None  # only where only the store runs
        self._tasks: list[asyncio.Task[None]] = []

    # -- ending ------------------------------------------------------------------------------

    def end(self, error: BaseException | None = None) -> None:
        """Begin the shutdown."""
        if not self.ended.done():
            self.ended.set_result(error)

    def restart(self) -> None:
        """Begin the shutdown, and keep the units for the next host process."""
        self._keeps_units = True
        self.end()

    def _reboot(self) -> None:
        """Run the reboot command, or else exit, so that the launcher starts the slot that the boot record names."""
        if self.config.reboot_command:
            self._run(reboot(self.config.reboot_command))
        else:
            self.exit_status = REBOOT
            self.restart()

    async def stop(self) -> None:
        """Transfer leadership and stop the actors; after :meth:`restart` the units stay with their shims."""
        for task in self._tasks:
            task.cancel()
        if self._keeps_units and self.actors.machine is not None:
            if await is_machine_stopping():
                await stop_units(self.actors.machine)
            else:
                await prepare_restart(self.actors.machine)
                await keep_serving(self.actors.system)
        if not self._is_agent and self.ended.done() and self.ended.result() is None:
            await transfer_leadership(self.actors.raft)
        if self._metrics is not None:
            self._metrics.http.close()
        self._watchdog.close()
        self.actors.system.stop()
        await asyncio.sleep(0.05)
        self._host_ports.close()
        await self.net.close()

    # -- starting ----------------------------------------------------------------------------

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a task until the host stops."""
        self._tasks.append(self._loop.create_task(work))

    async def start(self) -> None:
        """Open the listeners and start the actors; raises :class:`HostError`."""
        addresses = listen_addresses(self.config)
        self._client_tls = self._store_only.client_tls if self._store_only else client_tls(self.config, self.folder)
        keyring = None if self._is_agent or self._store_only else keyring_file(self.config, self.folder)
        unsealing = self._loop.run_in_executor(None, keyring.open) if keyring is not None else None
        rng = RealRng()
        await self._open_transport(rng)
        ports = self._ports(rng, keyring)
        if unsealing is not None and keyring_path(self.folder).exists():  # a new host does not wait
            await unsealing
        dispatcher = LoopDispatcher(self._loop)
        self.actors = self._boot(ports, addresses, dispatcher)
        stand_in = StandIn(self.actors, self.net.send_now, dispatcher.clock)
        self._watchdog = Watchdog(stand_in, self.net, TurnMeter(self._loop, dispatcher))
        self.net.on_link(self.actors.router.link_changed)
        self.actors.router.client_of = self.net.client_of
        if self._keeper is not None:
            self._run(self._keeper.run())
        if self.config.efi:
            self._run(self._system_check.run(self.actors.system.problems))
        if self._store_only is None:
            problems = self.actors.system.problems
            self._self_check = SelfCheck(problems, self.folder, not self._is_agent, self._certificate_end)
            self._run(self._self_check.run())
            lineage = LineageKeeper(self.folder, self.membership.cluster, self.actors.raft, problems)
            self.net.on_stranger = lineage.saw_stranger
            self._run(lineage.run())
            if self._client_tls is not None and not self.config.tls_certificate:
                identity = IdentityFolder(self.folder / "identity")
                status = partial(ask, self.actors.raft, Status())
                self._run(ServerCertificate(identity, tls_names(self.config), status, self._ask_control).run())
            await self._serve_clients(addresses)
            self._run(self._exchange_addresses())
        else:  # as etcd: no client is served before this member's addresses are known
            self._run(self._publish_and_serve(self._store_only, addresses))

    async def _open_transport(self, rng: RealRng) -> None:
        member = self.membership
        identity_dir = self.folder / "identity"
        listening = dialing = None
        if member.secure:
            listening = tls.server_context(identity_dir)
            dialing = tls.client_context(identity_dir)
            self._keeper = CertificateKeeper(
                identity=IdentityFolder(identity_dir),
                machine=member.machine,
                role=member.role,
                contexts=(listening, dialing),
                status=lambda: ask(self.actors.raft, Status()),
                ask=self._ask_control,
                on_change=self._record_changed,
            )
        role = AGENT if self._is_agent else MACHINE
        own = Hello(member.cluster, member.machine, rng.token(), role, 0)
        self.net = HostNet(self._loop, own, rng.below, (listening, dialing), self._peer_tls)
        told = self._store_only.peer_addresses if self._store_only is not None else ()
        for address in told or (self.config.transport,):
            try:
                await self.net.serve(*resolve(address))
            except OSError as error:
                flag = "--listen-peer-urls" if told else "--transport"
                raise HostError(f"{flag} {address}: {error.strerror or error}") from None

    async def _ask_control(self, machine: str, command: Command) -> Any:
        """Send a command to a machine's control actor, and return its answer."""
        is_own = machine == self.membership.machine
        return await ask(self.actors.control if is_own else self.actors.router.ref(machine, "control"), command)

    def _certificate_end(self) -> float:
        return self._keeper.certificate_end() if self._keeper is not None else 0.0

    def _record_changed(self) -> None:
        if self.actors.machine is not None:
            self.actors.machine.offer(RecordChanged())

    def _ports(self, rng: RealRng, keyring: SealedFile | None) -> Ports:
        """Build the ports that the actors are given."""
        self._host_ports = HostPorts(self.config, self.folder, self.membership, self._reboot)
        if self._store_only is not None:
            return self._host_ports.for_store(rng, self.net)
        ports = self._host_ports.for_actors(rng, self.net, keyring)
        is_service = is_system_service()
        if command := self.config.reboot_command or ("systemctl reboot" if is_service else ""):
            distribution = HostDistribution(
                lambda: self._run(reboot(command)),
                may_install=is_service and not self.config.efi,
                is_image=bool(self.config.efi),
            )
            return replace(ports, distribution=distribution)
        return ports

    def _boot(self, ports: Ports, addresses: list[tuple[str, int]], dispatcher: LoopDispatcher) -> HostActors:
        """Start the actors."""
        config = self.config
        member = self.membership
        pool = PoolDispatcher(config.name)
        authority = IdentityFolder(self.folder / "identity") if member.secure else None
        environment = Environment(
            cluster=member.cluster,
            ports=ports,
            dispatcher=dispatcher,
            pool=pool,
            authority=authority,
            on_fatal=self.end,
            store_prefix=config.store_prefix,
        )
        if self._store_only is not None:
            return boot_replica(environment, member.machine, config.name, VERSION, self._store_only.settings)
        identity = replace(
            machine_identity(config, member, addresses, ports.slots, self._host_ports.supervisor),
            is_system_damaged=lambda: self._system_check.is_damaged,
            certificate_end=self._certificate_end,
            manages_network=ports.network is not None,
        )
        if self._is_agent:
            return boot_agent(environment, identity, member.seeds)
        return boot(environment, identity, PeerSettings(seeds=tuple(member.seeds.items())))

    async def _exchange_addresses(self) -> None:
        """Publish this host's addresses, and save those of the other members."""
        raft = self.actors.raft
        member = self.membership
        guard = IdentityGuard(self.config, self.folder, member)
        guard.settle()
        self.net.on_twin = guard.saw_twin
        self._run(guard.watch(partial(self.actors.system.problems.report, "identity"), self.net.incarnation))
        if self.config.join:
            self._run(find_moved(self.net, self.config.join))
        try:
            if self._is_agent:
                await check_agent(raft, member.machine, self.config)
                await follow_voters(raft, self.folder, member)
            else:
                may_replace = partial(guard.may_replace, incarnation=self.net.incarnation)
                await keep_published(raft, self.folder, member, member_of(self.config), may_replace)
        except HostError as error:
            self.end(error)

    async def _publish_and_serve(self, store_only: StoreOnly, addresses: list[tuple[str, int]]) -> None:
        raft = self.actors.raft
        config = self.config
        try:
            self._metrics = await serve_metrics(store_only, raft, self._exporter())
            member = (config.name, config.transport, store_only.urls)
            await await_founding(raft, self.membership.machine)
            await publish_addresses(raft, self.folder, self.membership, member, may_promote=True)
            await self._serve_clients(addresses)
            self._metrics.is_serving = True
            announce_readiness()
        except (HostError, OSError) as error:
            self.end(error)

    async def _serve_clients(self, addresses: list[tuple[str, int]]) -> None:
        """Start the HTTP and gRPC servers, and wait until they listen."""
        api = ClientApi(self.config, self.folder, self.membership, addresses, self._store_only is None, self.end)
        if self._store_only is not None:
            api = replace(api, settings=self._store_only.api)
        api = replace(api, tls=self._client_tls, has_peer_tls=self._peer_tls is not None)
        await api.serve(self.actors, self._exporter())

    def _exporter(self) -> Exporter:
        sources = [part.metrics for part in (self._keeper, self._self_check, self._watchdog) if part is not None]
        certificates = {"client": self._client_tls.files} if self._client_tls is not None else {}
        certificates |= {"peer": self._peer_tls.server} if self._peer_tls is not None else {}
        sources.append(partial(expiry_metrics, certificates))
        return make_exporter(self.actors, self.net, *sources)


def run(config: HostConfig) -> int:
    """Run one host until it is stopped; returns the exit status, raises :class:`HostError`."""
    folder = Path(config.data_dir).absolute()
    clients = [word for address in config.client for word in ("--client", address)]
    check_data(folder, ["--name", config.name, "--transport", config.transport, *clients])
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
    IdentityGuard(config, folder, membership).check()
    if config.resync:
        from .repair import resync

        aside = resync(config, folder, membership)
        logger.warning("the old state was moved to %s; the store is rebuilt from the other members", aside)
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
        logger.info("host %s is up: transport %s, HTTP %s", config.name, config.transport, config.listeners)
        error = await host.ended
        await host.stop()
        await cancel_other_tasks()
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
