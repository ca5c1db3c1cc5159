"""The life cycle of a host process: the order in which its parts start and stop, and its exit status.

The parts are the other modules of this package.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from actors.machine import RecordChanged
from actors.ports import Ports
from actors.replica.messages import Status
from actors.replica.state import PeerSettings
from argosy.drivers.boot import REBOOT
from argosy.drivers.machine.clock import RealRng
from argosy.drivers.machine.distribution import HostDistribution, is_system_service
from argosy.drivers.storage.sealing import SealedFile
from kernel.dispatch import LoopDispatcher
from kernel.util import presence
from transport.identity import IdentityFolder

from .addresses import ask, check_agent, find_moved, follow_voters, keep_published
from .api import accept_container, find_origin
from .client_tls import ServerCertificate, client_tls
from .config import HostConfig
from .data_directory import check_data
from .facts import machine_identity
from .host_actors import HostActors, boot, boot_agent
from .identity import IdentityGuard
from .join import join_cluster
from .listeners import container_endpoint, listen_addresses, member_of, published, tls_names
from .membership import HostError, Membership, found_cluster, keyring_path, lock_directory
from .ports import HostPorts, keyring_file
from .recovery.keeper import LineageKeeper
from .recovery.orders import ORDER_FILE, HostOrders, carry_out_order
from .recovery.rejoin import note_token, rejoin_if_replaced
from .recovery.takeover import TakeoverWatch, step_aside, stop_leftovers
from .reserved_ports import reserved_ports
from .self_check import SelfCheck, SystemCheck
from .shutdown import is_machine_stopping, keep_serving, prepare_restart, reboot, stop_units
from .store_process import StoreProcess, serve_process
lazy from .repair import resync

logger = logging.getLogger("argosy.host")


class HostProcess(StoreProcess):
    """The running host."""

    _host_ports: HostPorts | None = None

    def __init__(self, config: HostConfig, folder: Path, membership: Membership, dropped_order: str = "") -> None:
        """``dropped_order`` says why this start has not carried out an order to take over."""
        super().__init__(config, folder, membership)
        self._orders = HostOrders(folder, membership, self._restart_for_order, dropped_order)
        self._system_check = SystemCheck()

    # -- ending ------------------------------------------------------------------------------

    async def _leave_units(self) -> None:
        # A standby that takes over has no quorum, which could extend its lease.
        if self._keeps_units and self.actors.machine is not None and not self.starts_again:
            if await is_machine_stopping():
                await stop_units(self.actors.machine)
            else:
                await prepare_restart(self.actors.machine)
                await keep_serving(self.actors.system)

    def _restart_for_order(self) -> None:
        if not self.ended.done():
            self.restart()
            self.starts_again = True

    def _close_ports(self) -> None:
        if self._host_ports is not None:
            self._host_ports.close()

    def _reboot(self) -> None:
        """Run the reboot command, or else exit, so that the launcher starts the slot that the boot record names."""
        if self.config.reboot_command:
            self._run(reboot(self.config.reboot_command))
        else:
            self.exit_status = REBOOT
            self.restart()

    # -- starting ----------------------------------------------------------------------------

    async def start(self) -> None:
        """Open the listeners and start the actors; raises :class:`HostError`."""
        addresses = listen_addresses(self.config)
        self._client_tls = client_tls(self.config, self.folder)
        keyring = None if self._is_agent else keyring_file(self.config, self.folder)
        unsealing = self._loop.run_in_executor(None, keyring.open) if keyring is not None else None
        rng = RealRng()
        takeover = TakeoverWatch(self.folder, self.membership)
        is_replaced = await takeover.is_replaced()
        await self._open_transport(rng)
        ports = self._ports(rng, keyring)
        if is_replaced:
            await self.net.close()
            swept = await stop_leftovers(ports, self.config.name)
            self._close_ports()
            await takeover.tell(swept)
            raise takeover.error(swept.left)
        note_token(self.config, self.folder)
        if unsealing is not None and presence.exists(keyring_path(self.folder)):  # a new host does not wait
            await unsealing
        dispatcher = LoopDispatcher(self._loop)
        self._attach(self._boot(ports, addresses, dispatcher), dispatcher)
        problems = self.actors.system.problems
        if self.config.efi:
            self._run(self._system_check.run(problems))
        self_check = SelfCheck(problems, self.folder, not self._is_agent, self._certificate_end)
        self._sources.append(self_check.metrics)
        self._run(self_check.run())
        lineage = LineageKeeper(self.folder, self.membership.cluster, self.actors.raft, problems)
        self.net.on_stranger = lineage.saw_stranger
        self._run(lineage.run())
        if not self._is_agent:
            self._run(self._yield_to_standby(takeover))
        if self._client_tls is not None and not self.config.tls_certificate:
            identity = IdentityFolder(self.folder / "identity")
            status = partial(ask, self.actors.raft, Status())
            self._run(ServerCertificate(identity, tls_names(self.config), status, self._ask_control).run())
        assert self._host_ports is not None
        clients = self._host_ports.local_clients(urlsplit(container_endpoint(self.config, addresses)).hostname or "")
        await self._serve_clients(addresses, partial(find_origin, clients, self.membership.machine))
        self._host_ports.store_listeners.serve(partial(accept_container, self.actors, self.membership.machine))
        self._run(self._exchange_addresses())

    async def _yield_to_standby(self, takeover: TakeoverWatch) -> None:
        """End this host and its units once a standby has recovered the cluster."""
        await takeover.await_takeover(self.actors.raft)
        assert self.actors.machine is not None
        left = ["its units"]
        try:
            left = await step_aside(self.actors.system, self.actors.machine)
        finally:
            self.end(takeover.error(left))

    def _certificate_end(self) -> float:
        return self._keeper.certificate_end() if self._keeper is not None else 0.0

    def _record_changed(self) -> None:
        if self.actors.machine is not None:
            self.actors.machine.offer(RecordChanged())

    def _ports(self, rng: RealRng, keyring: SealedFile | None) -> Ports:
        """Build the ports that the actors are given."""
        self._host_ports = HostPorts(self.config, self.folder, self.membership, self._reboot)
        ports = replace(self._host_ports.for_actors(rng, self.net, keyring), orders=self._orders)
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
        assert self._host_ports is not None
        member = self.membership
        environment = self._environment(ports, dispatcher)
        identity = replace(
            machine_identity(self.config, member, addresses, ports.slots, self._host_ports.supervisor),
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


def run(config: HostConfig) -> int:
    """Run one host until it is stopped; returns the exit status, raises :class:`HostError`."""
    folder = Path(config.data_dir).absolute()
    clients = [word for address in config.client for word in ("--client", address)]
    check_data(folder, ["--name", config.name, "--transport", config.transport, *clients])
    lock_directory(folder)
    config.transport = published(config.transport)
    membership = Membership.load(folder)
    if membership is None:
        if not (config.bootstrap or config.join):
            raise HostError(
                f"{folder} belongs to no cluster yet: --bootstrap founds one, --join ADDR --token T joins one"
            )
        with reserved_ports(config):
            membership = found_cluster(config, folder) if config.bootstrap else join_cluster(config, folder)
    else:
        rejoin_if_replaced(config, folder, membership)
    IdentityGuard(config, folder, membership).check()
    has_order = presence.exists(folder / ORDER_FILE)
    dropped_order = carry_out_order(folder, membership)
    membership = Membership.load(folder) or membership
    if config.resync and not has_order:  # The restart for an order repeats the options of the first start.
        aside = resync(config, folder, membership)
        logger.warning("the old state was moved to %s; the store is rebuilt from the other members", aside)
    return serve_process(config, lambda: HostProcess(config, folder, membership, dropped_order=dropped_order))
