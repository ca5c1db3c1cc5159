"""The resolver of this machine, and its table on disk: see :class:`argosy_core.rules.network.names_port.Names`."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import os
from collections.abc import Callable, Collection
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

lazy import dns.message

from argosy_core.rules.network.lookup import PROBE
from argosy_core.rules.network.names_port import Demand, Flows, Names
from argosy_core.rules.network.names_table import Change
from argosy_core.rules.network.nsswitch import NSSWITCH, without_resolved
from argosy_core.rules.network.port import Done, MachineNetwork, NetworkError, NetworkState
from argosy_core.rules.network.resolv_conf import ResolvConf
from argosy_core.rules.network.translation import ENGINE_BRIDGE, LOG_GROUP
from argosy_core.rules.version import VERSION
from kernel.util.atomic_file import AtomicFile, write_atomically
from kernel.util.host_port import join_host_port

from ..machine.interfaces import address_of_interface
from ..resolver import protocol
from ..resolver.protocol import OUTCOMES, TABLE_FILE, Address, Listener, Report, Settings
from . import connections
from .engine_dns import engine_servers
from .packet_log import PacketLog
from .programs import missing_programs
from .resolver_keeper import ROOT, ResolverKeeper, make_folder
lazy from ..resolver.forwarding import exchange

logger = logging.getLogger("argosy.names")

#: Seconds for which changes are collected before the table is saved.
SAVE_S = 0.2
#: Seconds that the resolver has to pass a check, which may have to start it.
CHECK_S = 5.0


class HostNames(Names):
    """Costs two sockets for each address until the first query.

    ``address``: where to answer besides the bridge.  ``forwarders``: the servers for other names; by default those of
    the machine for queries to the bridge, and none for those to ``address``.
    """

    def __init__(
        self,
        base: Path,
        network: MachineNetwork | None,
        address: Address | None,
        forwarders: tuple[Address, ...] | None,
    ) -> None:
        self._folder = base / "names"
        self.table = protocol.load_table(str(self._folder / TABLE_FILE))
        self.queries: dict[str, int] = {}
        self._network = network
        self._address = address
        self._forwarders = forwarders
        self._keeper = ResolverKeeper(base, self._folder, self.table, self._on_report, self._on_problem)
        self._demand: Demand | None = None
        self._problem = ""
        self._log: PacketLog | None = None
        self._saving: asyncio.TimerHandle | None = None
        self._writing: Future[None] | None = None
        self._encoder = protocol.TableEncoder()
        self._disk = ThreadPoolExecutor(1, "argosy-names")
        self._kernel = ThreadPoolExecutor(1, "argosy-conntrack")
        self._checks: set[asyncio.Task[None]] = set()
        self._written = ""  # the content of the units' resolv.conf

    def serve(self, demand: Demand) -> None:
        self._demand = demand
        demand.on_problem(self._problem)
        self._listen()
        if self._state.is_ready and self._log is None:
            try:
                self._log = PacketLog(LOG_GROUP, self._on_packet)
            except OSError as error:
                logger.warning("virtual addresses work only after a lookup of their names: nfnetlink_log: %s", error)

    def update(self, change: Change) -> None:
        is_first_use = any(one is not None and name not in self.table.services for name, one in change.services.items())
        self.table.apply(change)
        self._keeper.send(change)
        if is_first_use and (self._writing is None or self._writing.done()):
            self._save()  # A successor without a quorum can resolve only the names in the file.
        elif self._saving is None:
            self._saving = asyncio.get_running_loop().call_later(SAVE_S, self._save)

    def disconnect(self, flows: Collection[Flows], done: Callable[[int | None, BaseException | None], None]) -> None:
        work = self._kernel.submit(connections.disconnect, flows)
        work.add_done_callback(lambda _: done(None if work.exception() else work.result(), work.exception()))

    def resolv_conf(self) -> ResolvConf | None:
        if not self._state.is_ready or self._problem:
            return None
        self._listen()
        self._keeper.start()  # the unit's first query may come while there is no host process
        return protocol.machine_conf().through(self._state.bridge_address, bool(address_of_interface(ENGINE_BRIDGE)))

    def resolv_conf_file(self) -> str:
        conf = self.resolv_conf()
        path = self._folder / "resolv.conf"
        if conf is None:
            return ""
        text = conf.text()
        if text != self._written and not (path.exists() and path.read_text() == text):
            make_folder(self._folder)
            write_atomically(path, text.encode())
            path.chmod(0o644)
        self._written = text
        copy_nsswitch(Path("/etc", NSSWITCH), self._folder / NSSWITCH)
        return str(path)

    def check(self, done: Done) -> None:
        task = asyncio.get_running_loop().create_task(self._check(done))
        self._checks.add(task)
        task.add_done_callback(self._checks.discard)

    def close(self) -> None:
        """Save the table; the resolver keeps running."""
        self._keeper.close()
        if self._log is not None:
            self._log.close()
        if self._saving is not None:
            self._save()
        self._disk.shutdown()

    @property
    def _state(self) -> NetworkState:
        return self._network.state if self._network is not None else NetworkState(is_known=True)

    def _listeners(self) -> tuple[Listener, ...]:
        bridge = []
        if self._state.is_ready:
            bridge.append(Listener((self._state.bridge_address, 53), self._forwarders, engine_servers()))
        return (*bridge, *([Listener(self._address, self._forwarders or ())] if self._address else []))

    def _listen(self) -> None:
        state = self._state
        is_final = state.is_ready or (state.is_known and state.config is None)
        self._keeper.configure(Settings(f"{VERSION} in {ROOT}", self._listeners()), is_final)

    def _on_report(self, report: Report) -> None:
        if report.queries is not None:
            self.queries = {outcome: report.queries.get(outcome, 0) for outcome in OUTCOMES}
        if report.wanted and self._demand is not None:
            self._demand.on_name(report.wanted)

    def _on_packet(self, destination: str) -> None:
        if self._demand is not None:
            self._demand.on_address(destination)

    def _on_problem(self, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            if self._demand is not None:
                self._demand.on_problem(problem)

    def _save(self) -> None:
        if self._saving is not None:
            self._saving.cancel()
        self._saving = None
        self._writing = self._disk.submit(self._write, self.table.as_change())

    def _write(self, table: Change) -> None:
        try:
            make_folder(self._folder)
            with AtomicFile(self._folder / TABLE_FILE) as file:
                os.fchmod(file.fileno(), 0o644)
                file.write(self._encoder.encode(protocol.boot_id(), table))
        except OSError as error:
            logger.warning("the table of services could not be saved: %s", error)

    async def _check(self, done: Done) -> None:
        listeners = self._listeners()
        problem = self._problem or (missing_programs("conntrack") if self._state.is_ready else "")
        if not listeners:
            problem = f"no resolver: {self._state.reason}"
        for listener, is_tcp in itertools.product(listeners, (False, True)):
            problem = problem or await _probe(listener.address, is_tcp)
        if problem:
            done(None, NetworkError(problem))
        else:
            where = " and ".join(join_host_port(*listener.address) for listener in listeners)
            done(f"the resolver answers at {where}, over UDP and TCP", None)


async def _probe(address: Address, is_tcp: bool) -> str:
    """Why the resolver fails to answer a query; empty if it answers."""
    query = dns.message.make_query(PROBE, "A")
    with contextlib.suppress(TimeoutError, dns.exception.DNSException):
        reply = await asyncio.wait_for(exchange(address, query.to_wire(), is_tcp), CHECK_S)
        if dns.message.from_wire(reply).answer:
            return ""
    return (
        f"the resolver does not answer at {join_host_port(*address)} over {'TCP' if is_tcp else 'UDP'}; "
        "the machine's firewall must accept queries to it"
    )


def copy_nsswitch(original: Path, copy: Path) -> None:
    """Keep a copy for units while the machine's file would hide the names of services from them."""
    text = original.read_text("latin-1") if original.exists() else ""
    if (wanted := without_resolved(text)) == text:
        copy.unlink(missing_ok=True)
    elif not copy.exists() or copy.read_text("latin-1") != wanted:
        write_atomically(copy, wanted.encode("latin-1"))
        copy.chmod(0o644)
