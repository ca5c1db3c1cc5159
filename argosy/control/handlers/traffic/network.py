"""Commands that enable the private network, change its settings, and show its state."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from ipaddress import IPv4Network

import msgspec
from msgspec.structs import replace

from actors.network.overlay import PROBLEM
from actors.operator.arguments import Arguments
from actors.operator.verbs.traffic import network as network_verbs
from actors.operator.verbs.traffic.network import EnableArguments, NetworkRow, SurveyArguments, TunnelsArguments
from actors.replica.messages import TIMED_OUT, ReplicaError
from argosy_core.rules.network.plan import Survey
from argosy_core.rules.network.port import Overlay
from argosy_core.rules.network.ranges import (
    STOP_CONTAINERS,
    address_collision,
    check_config,
    check_widening,
    default_configs,
    subnets_of,
)
from argosy_core.rules.network.records import CONFIG, PEERS, SUBNETS, NetworkConfig, PeerRecord, SubnetRecord
from argosy_core.rules.network.subnets import load_peer
from argosy_core.rules.reach.tunnels import GROUP_MAX
from argosy_core.rules.records import MachineRecord, key_of
from argosy_core.rules.troubles.broken_paths import broken_tunnels
from argosy_core.rules.wording import first_of
from argosy_core.store import commands
from argosy_core.store.store import Item, Store, prefix_end
from kernel.errors import BadRequest, Failed
from kernel.problems import PROBLEM_CHARS_MAX
from kernel.util.host_port import host_of

from ...call import Call
from ...conditions import reach_of
from ...state.volumes import own_storage

#: Machines that are asked at the same time, and the seconds that they have to answer.
ASKED_AT_ONCE = 250
SURVEY_S = 20.0
#: Machines that an error names.
NAMED_MAX = 10
#: Seconds between two looks at the machines' progress, and the further seconds for each machine.
POLL_S = 0.1
POLL_S_PER_MACHINE = 0.0005
#: Seconds for which a machine's problem may still be that of the previous configuration.
SETTLE_S = 10.0
LEFT_ALONE = "its host is not root, has a loopback address for --transport, or has private-network = false"
_IN_USE = f"containers use the present ranges; only widen the ranges, or first {STOP_CONTAINERS}"


def _stored(store: Store) -> dict[bytes, Item]:
    items = {CONFIG: item} if (item := store.live.get(CONFIG)) is not None else {}
    for prefix in (PEERS, SUBNETS):
        items.update(store.range(prefix, prefix_end(prefix)))
    return items


async def status(call: Call, _: Arguments) -> list[NetworkRow]:
    """Each machine's state, as it has reported it; no rows while the network is not enabled."""
    await call.fleet.wait_until_ready()
    items = await call.read(_stored, linearizable=not call.fleet.last_seen_s)
    if CONFIG not in items:
        return []
    config = NetworkConfig.load(items[CONFIG].value)
    rows = [_row(call, config, items, machine, record) for machine, record in call.fleet.machines().items()]
    return sorted(rows, key=lambda row: row.machine)


def _row(
    call: Call, config: NetworkConfig, items: Mapping[bytes, Item], machine: str, record: MachineRecord
) -> NetworkRow:
    asked = items.get(key_of(PEERS, machine))
    given = items.get(key_of(SUBNETS, machine))
    peer = load_peer(asked.value) if asked is not None else PeerRecord("", "")
    own = SubnetRecord.load(given.value) if given is not None else SubnetRecord("")
    problem = next((text.removeprefix(PROBLEM) for text in record.problems if text.startswith(PROBLEM)), "")
    if call.fleet.is_outdated:
        state = "unknown"
        detail = "the cluster has no leader"
    elif not call.fleet.is_alive(machine):
        state = "lost"
        detail = ""
    elif problem:
        state = "failed"
        detail = problem
    elif not record.manages_network:
        state = "off"
        detail = LEFT_ALONE
    else:
        is_accepted = (own.address, own.public_key) == (peer.address, peer.public_key)
        state = "ready" if is_accepted and peer.applied == config else "pending"
        detail = broken_tunnels(reach_of(call.fleet, machine))
    return NetworkRow(
        machine=record.name,
        id=machine,
        state=state,
        subnet=own.subnet,
        address=own.address,
        public_key=own.public_key,
        mode=config.mode,
        driver=peer.driver,
        mtu=peer.mtu,
        port=config.port,
        container_range=config.container_range,
        service_range=config.service_range,
        detail=detail,
        further_subnets=list(own.further),
    )


async def enable(call: Call, args: EnableArguments) -> list[NetworkRow]:
    """Store the configuration if every live machine can apply it; the machines then do so by themselves."""
    deadline = call.actor.now() + args.within
    await call.fleet.wait_until_ready()
    item = await call.read(lambda store: store.live.get(CONFIG))
    before = NetworkConfig.load(item.value) if item is not None else None
    config = await checked_config(call, args, before)
    if config != before:
        guard = commands.modified_at(CONFIG, item.mod if item is not None else 0)
        if not await call.transaction([guard], [commands.put(CONFIG, config.dump())]):
            raise Failed("another command is changing the network; try again")
    call.repeat_reads_until(deadline)
    settled = min(call.actor.now() + SETTLE_S, deadline)
    while True:
        rows = await status(call, args)
        awaited = ("pending", "failed") if call.actor.now() < settled else ("pending",)
        late = [row.machine for row in rows if row.state in awaited]
        if args.no_block or not late:
            return rows
        if call.actor.now() >= deadline:
            text = f"the network is enabled, but not set up yet on {_some(late)}; 'argosy network status' shows more"
            raise ReplicaError(TIMED_OUT, text)
        await call.actor.sleep(POLL_S + len(rows) * POLL_S_PER_MACHINE)


async def checked_config(call: Call, args: EnableArguments, before: NetworkConfig | None) -> NetworkConfig:
    """The configuration to store; a new one has the first default ranges that are free on all machines."""
    given = {name: value for name in NetworkConfig.__struct_fields__ if (value := getattr(args, name)) is not None}
    hosts = {record.name: host_of(record.address) for record in call.fleet.machines().values()}
    bases = [before] if before is not None else default_configs(hosts.values())
    refusals: list[BadRequest | Failed] = []
    for config in dict.fromkeys(replace(base, **given) for base in bases):
        if before is not None:
            check_widening(before, config)
        try:
            check_config(config)
        except BadRequest as error:  # a given range may overlap only this default of the other
            refusals.append(error)
            continue
        surveys = await _survey(call, config, _participants(call, config))
        _refuse({name: survey.missing for name, survey in surveys.items()})
        if before is not None and _renumbers(before, config):
            if not _contains(config.container_range, before.container_range) and await own_storage(call):
                raise Failed("the replicated storage has addresses of the container range, which can only be widened")
            _refuse({name: _IN_USE for name, survey in surveys.items() if survey.containers})
        try:
            _refuse({name: survey.collision for name, survey in surveys.items()})
            _refuse({name: address_collision(config, host) for name, host in hosts.items()})  # also those not asked
        except Failed as error:
            refusals.append(error)
        else:
            return config
    raise refusals[0]


def _renumbers(before: NetworkConfig, after: NetworkConfig) -> bool:
    """Whether machines or services would lose their addresses."""
    ranges = ((before.container_range, after.container_range), (before.service_range, after.service_range))
    return not all(_contains(new, old) for old, new in ranges)


def _contains(outer: str, inner: str) -> bool:
    return IPv4Network(inner).subnet_of(IPv4Network(outer))


def _participants(call: Call, config: NetworkConfig) -> list[str]:
    """The live machines that will take part; raises :class:`Failed` if the cluster cannot have this network."""
    records = call.fleet.machines()
    willing = [machine for machine, record in records.items() if record.manages_network]
    if len(willing) > (count := len(subnets_of(config.container_range))):
        raise Failed(f"--container-range {config.container_range} has {count} subnets, for {len(willing)} machines")
    if not (alive := [machine for machine in willing if call.fleet.is_alive(machine)]):
        raise Failed(f"no machine can take part in a private network; on each of them, {LEFT_ALONE}")
    return alive


async def _survey(call: Call, config: NetworkConfig, machines: list[str]) -> dict[str, Survey]:
    """What these machines say about a configuration, by name."""
    surveys = {}
    command = network_verbs.SURVEY_HERE(config=config)
    for start in range(0, len(machines), ASKED_AT_ONCE):
        asked = machines[start : start + ASKED_AT_ONCE]
        for machine, answer in zip(asked, await call.on_all([(m, command) for m in asked], SURVEY_S), strict=True):
            try:
                survey = Survey(str(answer)) if isinstance(answer, Exception) else msgspec.convert(answer, Survey)
            except msgspec.ValidationError:
                survey = Survey("its answer is invalid")
            surveys[call.fleet.machine_name(machine)] = survey
    return surveys


def _refuse(obstacles: Mapping[str, str]) -> None:
    """Raise :class:`Failed` if a machine has an obstacle; machines with the same one share a line."""
    names: dict[str, list[str]] = {}
    for name, obstacle in sorted(obstacles.items()):
        if obstacle:
            names.setdefault(obstacle[:PROBLEM_CHARS_MAX], []).append(name)
    if names:
        lines = [f"  {_some(machines)}: {obstacle}" for obstacle, machines in names.items()]
        raise Failed("\n".join(["the network was not changed:", *lines[:NAMED_MAX]]))


def _some(names: list[str]) -> str:
    return first_of(names, NAMED_MAX)


async def survey_here(call: Call, args: SurveyArguments) -> Survey:
    """Whether this machine could apply a configuration."""
    check_config(args.config)
    overlay = overlay_of(call)
    survey: Survey = await call.actor.outcome(partial(overlay.call, partial(overlay.survey, args.config)))
    return survey


async def tunnels_here(call: Call, args: TunnelsArguments) -> dict[str, int]:
    """Ping some peers, and return the bytes that each one's tunnel has delivered so far."""
    overlay = overlay_of(call)
    work = partial(overlay.ping_tunnels, args.subnets[:GROUP_MAX])
    received: dict[str, int] = await call.actor.outcome(partial(overlay.call, work))
    return received


def overlay_of(call: Call) -> Overlay:
    """The port of this machine; raises :class:`Failed` if its network is left alone."""
    if call.host.ports.network is None:
        raise Failed(LEFT_ALONE)
    return call.host.ports.network.overlay
