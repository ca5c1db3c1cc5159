"""The command by which an updater has a probe run on its own machine, or on one without the update.

Each probe returns its failure, an empty string if it has passed, or None if it does not apply to this machine.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from ipaddress import ip_address

from actors.local.store import StoreAccess
from actors.network.throwaway import Throwaway
from actors.operator.arguments import Arguments
from actors.operator.verbs.machine import ProbeArguments, ProbeResult
from actors.operator.verbs.traffic.network import PREPARE_CHECK_HERE, TargetsArguments
from actors.storage.link import Link
from actors.storage.messages import MOUNTER, Connect
from actors.storage.scratch import try_scratch_volume
from argosy_core.rules.container.throwaway import PORT
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.front import FRONT, Front
from argosy_core.rules.ingress.proxy import Proxy, ProxyError, Server
from argosy_core.rules.ingress.records import UNIT as INGRESS_UNIT
from argosy_core.rules.network.check import Result, Step, Target
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.records import CONFIG, SUBNETS, SubnetRecord
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    PLACES,
    STATES,
    MachineRecord,
    PlaceRecord,
    Record,
    StateRecord,
    key_of,
    name_in,
)
from argosy_core.rules.storage.cluster import CLUSTER, Phase, StorageCluster
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.storage.status import STATUS, StorageStatus
from argosy_core.rules.updates.probes import PROBE_S, MachineProbe
from kernel.errors import Failed
from kernel.ports.replicated import Kind, StorageError

from ...call import Call
from ..traffic import network_check

#: The number of machines to which the private network is tested.
_PEERS_MAX = 3
#: The longest description of a failure, since it is stored and notified.
_FAILURE_CHARS_MAX = 300
#: Seconds for which a probe waits until its previous run has ended, and between two looks at that. Otherwise a probe
#: that was slow once before an update would fail its repetition too, and would not be required afterwards.
_EARLIER_S = PROBE_S / 2
_LOOK_S = 1.0


async def probe_here(call: Call, args: ProbeArguments) -> ProbeResult:
    """Run one probe.  One that hangs is not started a second time."""
    deadline = call.actor.now() + _EARLIER_S
    while args.probe in call.host.running_probes:
        if call.actor.now() >= deadline:
            raise Failed(f"an earlier {args.probe} probe is still running")
        await call.actor.sleep(_LOOK_S)
    call.host.running_probes.add(args.probe)
    try:
        failure = await _Probes(call, args.suspect).run(args.probe)
    except (Failed, NetworkError, ProxyError, StorageError, OSError) as error:
        failure = str(error)
    finally:
        call.host.running_probes.discard(args.probe)
    return ProbeResult(applies=failure is not None, failure=(failure or "")[:_FAILURE_CHARS_MAX])


class _Probes:
    """With a ``suspect``, this machine is a witness: it fails no probe for what it has never installed."""

    def __init__(self, call: Call, suspect: str) -> None:
        self._call = call
        self._suspect = suspect
        self._machine = call.host.machine
        self._ports = call.host.ports
        self._store = StoreAccess(call.actor, call.actor.raft_ref)

    async def run(self, probe: MachineProbe) -> str | None:
        methods: dict[MachineProbe, Callable[[], Awaitable[str | None]]] = {
            MachineProbe.CONTAINER: self._container,
            MachineProbe.NETWORK: self._network,
            MachineProbe.INGRESS: self._ingress,
            MachineProbe.STORAGE: self._storage,
            MachineProbe.BLOCK_VOLUME: partial(self._volume, "block"),
            MachineProbe.SHARED_VOLUME: partial(self._volume, "shared"),
            MachineProbe.PROGRAMS: self._programs,
        }
        return await methods[probe]()

    async def _container(self) -> str | None:
        containers = self._ports.containers
        if containers is None or (self._suspect and not (await self._record()).engine):
            return None
        throwaway = Throwaway(self._call.actor, self._ports, self._machine, MachineProbe.CONTAINER)
        if throwaway.is_possible:
            async with throwaway.running():
                await throwaway.reach_by_name()
            return ""
        failure: str = await self._call.actor.outcome(lambda done: containers.try_start(lambda why: done(why, None)))
        network = self._ports.network
        return failure or (network.state.engine_problem if network is not None else "")

    async def _network(self) -> str | None:
        """Pass if the resolver answers and any peer is reached.  The size of packets depends on the path."""
        if self._ports.network is None or await self._store.get(CONFIG) is None:
            return None
        await network_check.prepare_here(self._call, Arguments())
        targets = await self._targets()
        findings = await network_check.check_here(self._call, TargetsArguments(targets=targets))
        failures = {
            finding.peer: finding.detail
            for finding in findings
            if finding.result is Result.FAILED and finding.step is not Step.MTU
        }
        if targets and all(target.name in failures for target in targets):
            return failures[targets[0].name]
        return failures.get("", "")

    async def _targets(self) -> tuple[Target, ...]:
        """Peers open no stand-in for a container at an agent's request, so an agent only pings them."""
        others = {name_in(ALIVE, key) for key in await self._store.keys(ALIVE)} - {self._machine, self._suspect}
        subnets = await self._store.list(SUBNETS)
        peers = sorted(machine for machine in others if key_of(SUBNETS, machine) in subnets)[:_PEERS_MAX]
        answers = await self._call.on_all([(peer, PREPARE_CHECK_HERE()) for peer in peers], network_check.PREPARE_S)
        return tuple(
            Target(peer, SubnetRecord.load(subnets[key_of(SUBNETS, peer)].value).subnet, has_probe=answer is True)
            for peer, answer in zip(peers, answers, strict=True)
        )

    async def _ingress(self) -> str | None:
        failure = await self._unit(INGRESS_UNIT)
        if failure != "" or self._ports.providers is None:
            return failure
        address = Address.parse((await self._record()).ingress_http)
        if not address.host or ip_address(address.host).is_unspecified:
            address = Address("::1" if ":" in address.host else "127.0.0.1", address.port)
        front = await self._read(Front, FRONT) or Front()
        if not await self._call.actor.outcome(partial(self._ports.providers.probe, address, front.proxy_protocol)):
            return f"HAProxy does not answer at {address.host}, port {address.port}"
        if self._ports.proxy is not None:
            await self._try_route(self._ports.proxy)
        return ""

    async def _try_route(self, proxy: Proxy) -> None:
        """Reach a container through the installed HAProxy.  If none starts, that is another probe's finding."""
        throwaway = Throwaway(self._call.actor, self._ports, self._machine, MachineProbe.INGRESS)
        if throwaway.is_possible:
            with suppress(NetworkError):
                async with throwaway.running() as address:
                    await self._call.actor.outcome(partial(proxy.try_route, Server("throwaway", address, PORT)))
                    return
        await self._call.actor.outcome(partial(proxy.try_route, None))

    async def _programs(self) -> str | None:
        processes = self._ports.processes
        failure: str | None = await self._call.actor.outcome(
            lambda done: processes.try_programs(lambda why: done(why, None))
        )
        return failure

    async def _storage(self) -> str | None:
        """Pass if the daemons run, and the monitors confirm that they serve."""
        cluster = await self._read(StorageCluster, CLUSTER)
        member = cluster.member(self._machine) if cluster is not None else None
        if member is None or member.phase is not Phase.READY:
            return None
        for unit in STORAGE_UNITS:
            if failure := await self._unit(unit):
                return failure
        status = await self._read(StorageStatus, STATUS) or StorageStatus()
        for seen in status.members:
            if seen.machine == self._machine and (seen.is_up or seen.problem):
                return seen.problem
        return status.reason or "the monitors do not know its disk"

    async def _volume(self, kind: Kind) -> str | None:
        port = self._ports.replicated
        cluster = await self._read(StorageCluster, CLUSTER)
        if port is None or cluster is None or not cluster.is_ready or (kind == "shared" and not cluster.file_system):
            return None
        link = Link(self._call.actor, self._machine, port)
        missing = await link.call(port.missing)
        # Another agent gets the storage's key only for the volumes of its units.
        has_key = cluster.member(self._machine) is not None or (await self._record()).role != "agent"
        if missing or not has_key:
            return None if self._suspect else missing
        await self._call.ask(self._call.actor.system.find(MOUNTER), Connect(), PROBE_S)
        await try_scratch_volume(link, kind)
        return ""

    async def _unit(self, unit: str) -> str | None:
        place = await self._read(PlaceRecord, key_of(PLACES, self._machine, unit))
        if place is None or not place.launched:
            return None
        state = await self._read(StateRecord, key_of(STATES, self._machine, unit))
        if state is not None and state.active == "active" and state.is_well(place.run_id):
            return ""
        if state is not None and state.problem:
            return f"{unit} does not run: {state.problem}"
        return f"{unit} does not run; see 'argosy unit logs {unit}'"

    async def _record(self) -> MachineRecord:
        record = await self._read(MachineRecord, key_of(MACHINES, self._machine))
        if record is None:
            raise Failed("this machine is not registered")
        return record

    async def _read[R: Record](self, kind: type[R], key: bytes) -> R | None:
        item = await self._store.get(key)
        return kind.load(item.value) if item is not None else None
