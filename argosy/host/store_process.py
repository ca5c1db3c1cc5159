"""The life cycle of a process that has a transport, the store and its API. The program ``etcd`` runs just this.

It imports none of the fleet's actors and ports, which take most of a host's start; ``process.py`` adds them.

Some programs wait only two seconds for an ``etcd`` that they launch.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import sys
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import uvloop

from actors.operator.command import Command
from actors.ports import Ports
from actors.replica.messages import Status
from argosy.drivers.machine import allocator, descriptors, garbage_collector, priority
from argosy.drivers.machine.clock import RealRng
from argosy.drivers.machine.turn_meter import TurnMeter
from argosy.gateway.http.caller import FindOrigin
from argosy.gateway.http.tls import ClientTls
from argosy.gateway.metrics_server import MetricsServer
from kernel.actor import Ref
from kernel.dispatch import LoopDispatcher, PoolDispatcher
from kernel.ports.protocols import DiskError
from kernel.system import System
from metrics.exporter import Exporter
from metrics.sample import Sample
from transport import tls
from transport.handshake import AGENT, MACHINE, Hello
from transport.identities import HostNet
from transport.router import Router
lazy from transport.identity import IdentityFolder

from .addresses import ask, await_founding, publish_addresses
from .api import ClientApi, expiry_metrics, make_exporter, serve_metrics
from .config import HostConfig
from .late_control import LateControl
from .listeners import listen_addresses, resolve
from .membership import HostError, Membership
from .shutdown import transfer_leadership
from .stand_in.stand_in import StandIn
from .store_actors import LIMIT, Environment, HostActors, boot_store
from .store_only import StoreOnly, announce_readiness
from .store_ports import StorePorts
from .watchdog import Watchdog
from .window import enforce_window
lazy from .certificates import CertificateKeeper

logger = logging.getLogger("argosy.host")


class StoreProcess:
    """A running member of the store. Only a subclass can start without ``store_only``."""

    # Set by start().
    net: HostNet
    actors: HostActors
    _watchdog: Watchdog

    def __init__(
        self, config: HostConfig, folder: Path, membership: Membership, store_only: StoreOnly | None = None
    ) -> None:
        self.config = config
        self.folder = folder
        self.membership = membership
        self.exit_status = 0
        #: Whether the program is executed again when it has stopped. A later request to stop cancels that.
        self.starts_again = False
        self._store_only = store_only
        self._is_agent = membership.role == AGENT
        self._loop = asyncio.get_running_loop()
        #: why the host ends; None for a requested stop
        self.ended: asyncio.Future[BaseException | None] = self._loop.create_future()
        self._keeps_units = False  # for the next host process
        self._identity: IdentityFolder | None = None  # None in a cluster without TLS
        self._keeper: CertificateKeeper | None = None  # likewise
        self._sources: list[Callable[[], Iterator[Sample]]] = []  # of metrics
        self._client_tls: ClientTls | None = None
        self._peer_tls = store_only.peer_tls if store_only is not None else None
        self._metrics: MetricsServer | None = None  # only where only the store runs
        self._tasks: list[asyncio.Task[None]] = []

    # -- ending ------------------------------------------------------------------------------

    def end(self, error: BaseException | None = None) -> None:
        """Begin the shutdown."""
        self.starts_again = False
        if not self.ended.done():
            self.ended.set_result(error)

    def restart(self) -> None:
        """Begin the shutdown, and keep the units for the next host process."""
        self._keeps_units = True
        self.end()

    async def stop(self) -> None:
        """Transfer leadership and stop the actors; after :meth:`restart` the units stay with their shims."""
        for task in self._tasks:
            task.cancel()
        await self._leave_units()
        if not self._is_agent and self.ended.done() and self.ended.result() is None:
            await transfer_leadership(self.actors.raft)
        if self._metrics is not None:
            self._metrics.http.close()
        self._watchdog.close()
        self.actors.system.stop()
        await asyncio.sleep(0.05)
        self._close_ports()
        await self.net.close()

    async def _leave_units(self) -> None:
        """Stop the machine's units, or prepare them for the next process. The store alone has none."""

    def _close_ports(self) -> None:
        """Close the ports after the actors have stopped. Those of the store close with the process."""

    # -- starting ----------------------------------------------------------------------------

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a task until the host stops."""
        self._tasks.append(self._loop.create_task(work))

    async def start(self) -> None:
        """Open the listeners and start the actors; raises :class:`HostError`."""
        store_only = self._store_only
        assert store_only is not None
        addresses = listen_addresses(self.config)
        self._client_tls = store_only.client_tls
        rng = RealRng()
        await self._open_transport(rng)
        dispatcher = LoopDispatcher(self._loop)
        environment = self._environment(StorePorts(self.config, self.folder).for_store(rng, self.net), dispatcher)
        machine = self.membership.machine

        def start_control(raft: Ref, router: Router, system: System) -> Ref:
            return system.spawn(LateControl, environment, machine, raft, router, name="control", limit=LIMIT)

        self._attach(boot_store(environment, machine, self.config.name, store_only.settings, start_control), dispatcher)
        # As in etcd, no client is served before this member's addresses are known.
        self._run(self._publish_and_serve(store_only, addresses))

    def _environment(self, ports: Ports, dispatcher: LoopDispatcher) -> Environment:
        return Environment(
            cluster=self.membership.cluster,
            ports=ports,
            dispatcher=dispatcher,
            pool=PoolDispatcher(self.config.name),
            authority=self._identity,
            on_fatal=self.end,
            store_prefix=self.config.store_prefix,
        )

    def _attach(self, actors: HostActors, dispatcher: LoopDispatcher) -> None:
        """Connect the actors to the transport, and begin to watch them and to renew the certificate."""
        self.actors = actors
        stand_in = StandIn(actors, self.net.send_now, dispatcher.clock)
        self._watchdog = Watchdog(stand_in, self.net, TurnMeter(self._loop, dispatcher))
        self._sources.append(self._watchdog.metrics)
        self.net.on_link(actors.router.link_changed)
        actors.router.client_of = self.net.client_of
        enforce_window(self.net, self.membership.secure, partial(actors.system.problems.report, "versions"))
        if self._keeper is not None:
            self._sources.append(self._keeper.metrics)
            self._run(self._keeper.run())

    async def _open_transport(self, rng: RealRng) -> None:
        member = self.membership
        identity_dir = self.folder / "identity"
        listening = dialing = None
        if member.secure:
            self._identity = IdentityFolder(identity_dir)
            listening = tls.server_context(identity_dir)
            dialing = tls.client_context(identity_dir)
            self._keeper = CertificateKeeper(
                identity=self._identity,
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

    def _record_changed(self) -> None:
        """React to a new certificate. The store alone has no record of its machine."""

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

    async def _serve_clients(self, addresses: list[tuple[str, int]], find_origin: FindOrigin | None = None) -> None:
        """Start the HTTP and gRPC servers, and wait until they listen."""
        api = ClientApi(self.config, self.folder, self.membership, addresses, self._store_only is None, self.end)
        if self._store_only is not None:
            api = replace(api, settings=self._store_only.api)
        api = replace(api, tls=self._client_tls, has_peer_tls=self._peer_tls is not None, find_origin=find_origin)
        await api.serve(self.actors, self._exporter())

    def _exporter(self) -> Exporter:
        certificates = {"client": self._client_tls.files} if self._client_tls is not None else {}
        certificates |= {"peer": self._peer_tls.server} if self._peer_tls is not None else {}
        return make_exporter(self.actors, self.net, *self._sources, partial(expiry_metrics, certificates))


def serve_process(config: HostConfig, make: Callable[[], StoreProcess]) -> int:
    """Run the process that ``make`` returns on the event loop, until it is stopped; returns the exit status."""
    priority.raise_host()
    descriptors.raise_limit()
    allocator.share_one_heap()
    sys.setswitchinterval(1e-4)  # a busy thread must not hold up the thread that syncs

    async def main() -> int:
        host = make()
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, host.restart)
        loop.add_signal_handler(signal.SIGINT, host.end)
        await host.start()
        _write_pid(host.folder / "host.pid")
        garbage_collector.tune()
        allocator.release_free_memory()
        logger.info("host %s is up: transport %s, HTTP %s", config.name, config.transport, config.listeners)
        error = await host.ended
        await host.stop()
        if error is None and host.starts_again:
            _start_again()
        return host.exit_status if error is None else _failed(config, error)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        try:
            return runner.run(main())
        except (HostError, DiskError, tls.IdentityError, OSError) as error:
            return _failed(config, error)


def _start_again() -> NoReturn:
    """Replace this process with a new host. That needs no supervisor, and one that is there notices nothing."""
    descriptors.restore(os.getpid())
    sys.stderr.flush()
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])


def _write_pid(path: Path) -> None:
    """A host on a full disk runs without this file, so that it can keep its units and report the problem."""
    try:
        tls.write_private(path, f"{os.getpid()}\n".encode())
    except OSError as error:
        logger.warning("%s could not be written: %s", path, error.strerror)
        path.unlink(missing_ok=True)  # it names the previous process


def _failed(config: HostConfig, error: BaseException) -> int:
    print(f"argosy: host {config.name} ended: {error}", file=sys.stderr)
    return error.status if isinstance(error, HostError) else 1
