"""Commands that switch the metrics listener of all machines on and off, and list its addresses."""

from __future__ import annotations

from collections.abc import Sequence

from actors.operator.arguments import Arguments
from actors.operator.verbs.monitoring.metrics import Listener, ListenerArguments
from actors.pace import Pace
from argosy_core.rules.monitoring import listener
from argosy_core.rules.monitoring.discovery import Target, Targets
from argosy_core.rules.monitoring.listener import METRICS, MetricsConfig
from argosy_core.rules.network.ranges import bridge_address
from argosy_core.rules.network.records import CONFIG, SUBNETS, SubnetRecord
from argosy_core.rules.records import key_of
from argosy_core.store import commands
from argosy_core.store.store import Item, prefix_end
from kernel.errors import BadRequest, Failed
from kernel.util.host_port import host_of, join_host_port

from ...call import Call


async def configure(call: Call, args: ListenerArguments) -> Listener:
    """Show or change the settings.  Switching the listener off forgets them."""
    if not args.is_on and (args.port is not None or args.allow is not None):
        raise BadRequest("--port and --allow apply only to 'argosy cluster metrics on'")
    await call.fleet.wait_until_ready()
    item, has_network = await call.read(lambda store: (store.live.get(METRICS), CONFIG in store.live))
    config = _config_of(item)
    if args.is_on is not None:
        config = checked(call, config or MetricsConfig(), args.port, args.allow, has_network) if args.is_on else None
        change = commands.put(METRICS, config.dump()) if config is not None else commands.delete(METRICS)
        if not await call.transaction([commands.modified_at(METRICS, item.mod if item else 0)], [change]):
            raise Failed("another command is changing the metrics listener; try again")
    if config is None:
        return Listener(False, listener.METRICS_PORT, (), [])
    return Listener(True, config.port, config.allow, await _targets(call, config))


def checked(
    call: Call, before: MetricsConfig, port: int | None, allow: Sequence[str] | None, has_network: bool
) -> MetricsConfig:
    """Return the changed settings, or refuse them."""
    try:
        config = listener.changed(before, port, allow)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if not has_network and not config.allow:
        raise Failed(
            "nobody could reach the listener, because the cluster has no private network; run 'argosy network enable', "
            "or name the address of your Prometheus with --allow"
        )
    return config


async def list_targets(call: Call, _: Arguments) -> Targets:
    """Return the machines to scrape, from this host's copy of the store, so that no quorum is needed."""
    await call.fleet.wait_until_ready()
    config = _config_of(await call.read(lambda store: store.live.get(METRICS), linearizable=False))
    return Targets(call.host.cluster, await _targets(call, config) if config is not None else [])


def _config_of(item: Item | None) -> MetricsConfig | None:
    return MetricsConfig.load(item.value) if item is not None else None


async def _targets(call: Call, config: MetricsConfig) -> list[Target]:
    subnets = dict(await call.read(lambda store: store.range(SUBNETS, prefix_end(SUBNETS)), linearizable=False))
    pace = Pace(call.actor)
    found = []
    for machine, record in call.fleet.machines().items():
        private = ""
        if item := subnets.get(key_of(SUBNETS, machine)):
            private = join_host_port(bridge_address(SubnetRecord.load(item.value).subnet), config.port)
        external = join_host_port(host_of(record.address), config.port) if config.allow else ""
        found.append(Target(record.name, private, external))
        await pace.rows()
    return sorted(found, key=lambda target: target.machine)
