"""The actor that keeps this machine in the private network, and tells the host's other actors about it.

It applies the saved plan until it has read the store, so a machine sets up and repairs its network without a quorum.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from dataclasses import replace as changed
from functools import lru_cache, partial
from itertools import takewhile

from msgspec.structs import replace

from argosy_core.rules.monitoring.listener import MetricsPort
from argosy_core.rules.network.plan import Applied, Plan
from argosy_core.rules.network.port import (
    ForeignChange,
    MachineNetwork,
    NetworkError,
    NetworkState,
    ProgramFailed,
    SubnetsWanted,
    TableLost,
)
from argosy_core.rules.network.ranges import default_configs, subnets_of
from argosy_core.rules.network.records import (
    CONFIG,
    FURTHER_ALLOWED,
    PEERS,
    SUBNETS,
    NetworkConfig,
    PeerRecord,
    SubnetRecord,
)
from argosy_core.rules.network.subnets import most_subnets, refusal
from argosy_core.rules.records import MACHINES, key_of, name_in
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.actor import Ref, Timer, handles
from kernel.defects import report_if_defect
from kernel.mailbox import Promise
from metrics.sample import Sample

from ..store_client import Mirror, StoreClient

logger = logging.getLogger("argosy.network")

#: The actor's name, which is also the source of its problems, and what those begin with.
NETWORK_ACTOR = "network"
PROBLEM = "network broken: "
_ENGINE_RULES = "engine-rules"
#: Seconds between two comparisons of the kernel with the plan, and the further seconds for each peer.
REPAIR_S = 5.0
REPAIR_S_PER_PEER = 0.005
#: Seconds for which changes are collected, for each peer: a pass costs more with each.
COLLECT_S_PER_PEER = 0.0005
#: Seconds until a write that failed is repeated.
RETRY_S = 0.5
#: Seconds for which units wait to learn whether the cluster has a network, on a machine that has never had it.
READING_S = 5.0
NOT_ENABLED = "the cluster has no private network; 'argosy network enable' adds it"


@dataclass(frozen=True, slots=True)
class Reconcile:
    """Ask the actor to apply its plan now, and to run every program for that.

    The answer is what is still wrong afterwards, or an empty string.
    """


@lru_cache(2)
def _subnets_in(container_range: str) -> frozenset[str]:
    return frozenset(subnets_of(container_range))


class NetworkManager(StoreClient):
    """Follows the configuration and the subnets, and has the port apply them, one pass at a time."""

    def __init__(self, machine: str, network: MachineNetwork, raft_ref: Ref) -> None:
        super().__init__(raft_ref)
        self._machine = machine
        self._network = network
        self._overlay = network.overlay
        self._config: Mirror | None = None
        self._subnets: Mirror | None = None
        self._records: dict[str, SubnetRecord] = {}
        self._peers: dict[str, tuple[SubnetRecord, ...]] = {}  # a cache of the other machines within each range
        self._plan: Plan | None = None  # the one that was applied last
        self._metrics_port = 0
        self._subnets_wanted = 1
        self._problem = ""
        self._repairs = Counter[str]()
        self._timer: Timer | None = None
        self._is_busy = True  # until the saved plan is read
        self._is_due = False
        self._askers: list[Promise] = []
        self._peer: PeerRecord | None = None  # what the store is to have
        self._stored_peer: PeerRecord | None = None
        self._is_writing = False

    def on_start(self) -> None:
        """Continue with the saved plan, and follow the configuration."""
        self.system.subscribe(MetricsPort, self.actor_ref, replay=True)
        self.system.subscribe(SubnetsWanted, self.actor_ref, replay=True)
        self.start_task(self._begin())

    def metrics(self) -> Iterator[Sample]:
        """Nothing while the cluster has no network."""
        state = self._network.state
        if state.config is not None:
            yield Sample("argosy_network_ready", state.is_ready and not self._problem)
            yield Sample("argosy_network_peers", len(self._plan.peers) if self._plan is not None else 0)
            for part, count in self._repairs.items():
                yield Sample("argosy_network_repairs", count, (part,))

    @handles(MetricsPort)
    def _on_metrics_port(self, message: MetricsPort) -> None:
        if message.port != self._metrics_port:
            self._metrics_port = message.port
            self._wake()

    @handles(SubnetsWanted)
    def _on_subnets_wanted(self, message: SubnetsWanted) -> None:
        if message.count != self._subnets_wanted:
            self._subnets_wanted = message.count
            self._wake()

    @handles(Reconcile)
    def _on_reconcile(self, _: Reconcile) -> Promise:
        self._askers.append(promise := Promise())
        self._wake()
        return promise

    async def _call[T](self, work: Callable[[], T]) -> T:
        result: T = await self.outcome(partial(self._overlay.call, work))
        return result

    async def _begin(self) -> None:
        try:
            if await self._call(self._overlay.is_founder):
                await self._found()
            self._plan = await self._call(self._overlay.saved_plan)
        except NetworkError as error:
            logger.warning("network: %s", error)
        self._config = self.mirror(CONFIG, lambda items: self._on_config(), lambda *change: self._on_config())
        self._is_busy = False
        self._wake()
        self.after(READING_S, self._stop_expecting)

    def _stop_expecting(self) -> None:
        if self._plan is None and self._subnets is None and not self._network.state.is_known:
            self._publish(NetworkState(is_coming=False))

    async def _found(self) -> None:
        """Give a new cluster the network, if its first machine has an engine and all else that it needs."""
        for config in default_configs([(await self._call(self._overlay.identity)).address]):
            survey = await self._call(partial(self._overlay.survey, config))
            if not survey.collision:
                break
        if why_not := survey.missing or survey.collision or ("" if survey.has_engine else "no engine answers"):
            logger.info("the cluster starts without a private network: %s", why_not)
        else:
            while await self._write([commands.absent(CONFIG)], commands.put(CONFIG, config.dump())) is None:
                await self.sleep(RETRY_S)
        await self._call(self._overlay.end_founding)

    async def _write(self, guards: list[commands.Compare], put: commands.Operation) -> bool | None:
        """Whether the guards held; None without an answer."""
        try:
            return bool((await self.change(commands.txn(guards, [put])))["succeeded"])
        except Exception as error:  # no quorum, or no link to a voter
            report_if_defect(error)
            return None

    # -- following the store ---------------------------------------------------------------------

    def _on_config(self) -> None:
        if self._subnets is None and self._stored_config() is not None:
            self._subnets = self.mirror(SUBNETS, self._on_subnets, self._on_subnet)
            if not self._network.state.is_known:
                self._publish(NetworkState())
        self._stored_peer = None  # the store may have been restored from a backup
        self._wake()

    def _stored_config(self) -> NetworkConfig | None:
        item = self._config.items.get(CONFIG) if self._config is not None else None
        return NetworkConfig.load(item.value) if item is not None else None

    def _on_subnets(self, items: dict[bytes, Item]) -> None:
        self._records = {name_in(SUBNETS, key): SubnetRecord.load(item.value) for key, item in items.items()}
        self._peers.clear()
        self._wake()

    def _on_subnet(self, key: bytes, item: Item | None, before: Item | None) -> None:
        if item is None:
            self._records.pop(name_in(SUBNETS, key), None)
        else:
            self._records[name_in(SUBNETS, key)] = SubnetRecord.load(item.value)
        self._peers.clear()
        self._wake()

    # -- passes ----------------------------------------------------------------------------------

    def _wake(self) -> None:
        self._is_due = True
        if not self._is_busy:
            self._is_busy = True
            self.start_task(self._run())

    async def _run(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        while self._is_due:
            await self.sleep(len(self._records) * COLLECT_S_PER_PEER)
            self._is_due = False
            askers = self._askers
            self._askers = []
            try:
                if askers:
                    await self._call(self._overlay.retest_programs)
                self._problem = await self._pass()
            except NetworkError as error:
                self._problem = str(error)
            self.system.problems.report(NETWORK_ACTOR, self._problem and PROBLEM + self._problem)
            for asker in askers:
                asker.reply(self._problem or self._network.state.reason)
        self._is_busy = False
        if self._plan is not None or self._problem:
            self._timer = self.after(REPAIR_S + len(self._records) * REPAIR_S_PER_PEER, self._wake)

    async def _pass(self) -> str:
        """Bring the machine in line with what is known; returns its problem."""
        config = self._stored_config()
        if config is not None and self._subnets is not None and self._subnets.ready:
            return await self._join(config)
        if config is None and self._config is not None and self._config.ready:
            self._publish(NetworkState(True, reason=NOT_ENABLED, is_coming=False))
            if self._plan is not None:
                await self._call(self._overlay.remove)
                self._plan = None
                self.system.problems.report(_ENGINE_RULES, "")
        elif self._plan is not None:
            return (
                await self._apply(self._plan, max(self._network.state.subnets_max, len(self._plan.subnets)))
            ).problem
        return ""

    async def _join(self, config: NetworkConfig) -> str:
        peer = await self._call(self._overlay.identity)
        own = self._records.get(self._machine)
        is_accepted = own is not None and (own.address, own.public_key) == (peer.address, peer.public_key)
        problem = "" if is_accepted else refusal(config, self._machine, peer, self._records)
        subnets = _subnets_in(config.container_range)
        if own is None or own.subnet not in subnets:
            survey = await self._call(partial(self._overlay.survey, config))
            problem = survey.missing or survey.collision or problem
            reason = problem or "this machine waits for its subnet"
            self._publish(NetworkState(True, config, reason=reason, is_coming=not problem))
            if not problem:
                self._announce(peer)
            return problem
        if config.container_range not in self._peers:
            others = (record for machine, record in sorted(self._records.items()) if machine != self._machine)
            self._peers[config.container_range] = tuple(record for record in others if record.subnet in subnets)
        further = tuple(takewhile(subnets.__contains__, own.further))
        plan = Plan(config, own.subnet, self._peers[config.container_range], self._metrics_port, further)
        may_grow = self._config is not None and FURTHER_ALLOWED in self._config.items
        applied = await self._apply(plan, most_subnets(config, own, self._records.values()) if may_grow else 1)
        peer = replace(peer, subnets_wanted=self._subnets_wanted)
        if not applied.problem:
            self._announce(replace(peer, applied=config, driver=applied.driver, mtu=applied.mtu))
        elif not is_accepted or peer.subnets_wanted > len(plan.subnets):
            self._announce(peer)
        return problem or applied.problem

    async def _apply(self, plan: Plan, subnets_max: int) -> Applied:
        try:
            applied = await self._call(partial(self._overlay.apply, plan))
        except NetworkError as error:
            if self._network.state.subnet == plan.subnet:  # The kernel still has what it had.
                self._publish(changed(self._network.state, lacks_programs=isinstance(error, ProgramFailed)))
            else:
                self._publish(NetworkState(True, plan.config, reason=str(error), is_coming=False))
            return Applied(problem=str(error))
        self._plan = plan
        ready = NetworkState(True, plan.config, plan.subnet, "", applied.engine_problem, is_coming=False)
        self._publish(
            changed(ready, lacks_programs=applied.lacks_programs, further=plan.further, subnets_max=subnets_max)
        )
        self.system.problems.report(_ENGINE_RULES, applied.engine_rules)
        if applied.repaired:
            logger.warning("network: restored what something else had changed: %s", ", ".join(applied.repaired))
            self._repairs.update(applied.repaired)
        for table in applied.lost_tables:
            self.system.publish(TableLost(table))
        if applied.has_foreign_change:
            self.system.publish(ForeignChange())
        return applied

    def _publish(self, state: NetworkState) -> None:
        if state != self._network.state:
            self._network.state = state
            self.system.publish(state)

    # -- this machine's record -------------------------------------------------------------------

    def _announce(self, peer: PeerRecord) -> None:
        self._peer = peer
        if peer != self._stored_peer and not self._is_writing:
            self._is_writing = True
            self.start_task(self._write_peer())

    async def _write_peer(self) -> None:
        """The leader deletes the record of a machine that is not registered, so wait until this one is."""
        is_registered = commands.compare(key_of(MACHINES, self._machine), "create", ">", 0)
        while (peer := self._peer) is not None and peer != self._stored_peer:
            if await self._write([is_registered], commands.put(key_of(PEERS, self._machine), peer.dump())):
                self._stored_peer = peer
            else:
                await self.sleep(RETRY_S)
        self._is_writing = False
