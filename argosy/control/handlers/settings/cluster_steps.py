"""Plans the settings of the store, the machines, the network, the storage, system updates and notifications."""

from __future__ import annotations

from msgspec import convert
from msgspec.structs import asdict, replace

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import lock as lock_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import release as release_verbs
from actors.operator.verbs import storage as storage_verbs
from actors.operator.verbs.monitoring import metrics as metrics_verbs
from actors.operator.verbs.monitoring import notify as notify_verbs
from actors.operator.verbs.monitoring import trouble as trouble_verbs
from actors.operator.verbs.settings import Risk
from actors.operator.verbs.traffic import network as network_verbs
from actors.storage.access import cluster_of
from argosy_core.rules.cluster.name import check_name
from argosy_core.rules.cluster.voters import VOTERS_ACCEPTED
from argosy_core.rules.monitoring.listener import MetricsConfig
from argosy_core.rules.network.ranges import restarts_after
from argosy_core.rules.network.records import NetworkConfig
from argosy_core.rules.notify.heartbeat import HEARTBEAT_SECRET, check_url
from argosy_core.rules.notify.records import SECRETS_PREFIX, TARGETS_MAX
from argosy_core.rules.notify.services import service_of
from argosy_core.rules.settings import model
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER, StorageCluster
from argosy_core.rules.troubles import acceptance
from argosy_core.rules.updates import policy
from argosy_core.store import locks, retention
from kernel.errors import BadRequest, Failed

from ..machine import machines
from ..monitoring import metrics_listener
from ..traffic import network
from ..volume import storage
from .planner import Planner, differences, mentioned, merged


async def plan_cluster(planner: Planner, current: model.ClusterSettings, wanted: model.ClusterSettings) -> None:
    """Plan the section ``cluster``."""
    _plan_name(planner, current, wanted)
    _plan_accepted_advice(planner, current, wanted)
    if changes := differences(current, wanted, "voters"):
        if wanted.voters not in VOTERS_ACCEPTED:
            raise BadRequest(f"voters: expected one of {', '.join(map(str, VOTERS_ACCEPTED))}")
        planner.step(changes.values(), cluster_verbs.VOTERS(wanted.voters))
    if changes := differences(current, wanted, "stall_grace"):
        planner.step(changes.values(), cluster_verbs.STALL_GRACE(wanted.stall_grace))
    initial = retention.INITIAL
    revisions = current.history_revisions or initial.revisions
    age = current.history_age or initial.age_ms // 1000
    current = replace(current, history_revisions=revisions, history_age=age)
    if changes := differences(current, wanted, "history_revisions", "history_age"):
        command = cluster_verbs.HISTORY(wanted.history_revisions or 0, wanted.history_age or 0)
        if (wanted.history_revisions or revisions) < revisions or (wanted.history_age or age) < age:
            planner.step(changes.values(), command, Risk.RETENTION, "old revisions of keys will be deleted sooner")
        else:
            planner.step(changes.values(), command)
    for group, slots in wanted.reboot_locks.items():
        try:
            locks.check_group(group)
        except locks.LockError as error:
            raise BadRequest(str(error)) from None
        if slots != (before := current.reboot_locks.get(group, 1)):
            planner.step([f"reboot-locks.{group}: {before} -> {slots}"], lock_verbs.SET_MAX(max=slots, group=group))


def _plan_name(planner: Planner, current: model.ClusterSettings, wanted: model.ClusterSettings) -> None:
    """Refuse a file that names another cluster, since it would make this one accept the other's deployments."""
    if wanted.name is None or wanted.name == current.name:
        return
    check_name(wanted.name)
    if current.name:
        remedy = f"choose another with --context, or rename this one with 'argosy cluster name {wanted.name}'"
        raise Failed(f"the file is for the cluster {wanted.name}, but this is {current.name}; {remedy}")
    planner.step([f"name: {wanted.name}"], cluster_verbs.RENAME(wanted.name))


def _plan_accepted_advice(planner: Planner, current: model.ClusterSettings, wanted: model.ClusterSettings) -> None:
    if wanted.accepted_advice is None:
        return
    ids = acceptance.checked(wanted.accepted_advice).ids
    if changes := differences(current, replace(wanted, accepted_advice=ids), "accepted_advice"):
        withdrawn = tuple(one for one in current.accepted_advice or () if one not in ids)
        planner.step(changes.values(), trouble_verbs.ACCEPT(ids, withdrawn))


async def plan_machine(planner: Planner, name: str, machine: str | None, wanted: model.MachineSettings) -> None:
    """Plan the metadata of the machine with this name and id."""
    machines.check_metadata(wanted.metadata)
    fleet = planner.call.fleet
    if machine is None or (record := fleet.machines().get(machine)) is None:
        planner.postpone(f"the cluster has no machine {name}")
        return
    current = fleet.orders(machine).merged(record.metadata)
    if changed := {key: value for key, value in wanted.metadata.items() if current.get(key, "") != value}:
        changes = (f"metadata.{key}: {value or '(removed)'}" for key, value in changed.items())
        planner.step(changes, machine_verbs.METADATA(machine, changed))


async def plan_network(planner: Planner, current: model.NetworkSettings | None, wanted: model.NetworkSettings) -> None:
    """Plan the private network.  The machines are asked whether they could set it up."""
    changes = differences(current, wanted)
    if current is not None and not changes:
        return
    args = convert(mentioned(wanted), network_verbs.EnableArguments)
    before = convert(mentioned(current), NetworkConfig) if current is not None else None
    config = await network.checked_config(planner.call, args, before)
    if before is None:
        planner.step(["enable the private network", *changes.values()], network_verbs.ENABLE.of(args))
    else:
        planner.step(changes.values(), network_verbs.ENABLE.of(args), warning=restarts_after(before, config))


async def plan_metrics(
    planner: Planner, current: model.MetricsSettings | None, wanted: model.MetricsSettings, has_network: bool
) -> None:
    """Plan the metrics listener."""
    before = convert(mentioned(current or model.MetricsSettings()), MetricsConfig)
    config = metrics_listener.checked(planner.call, before, wanted.port, wanted.allow, has_network)
    if changes := differences(current, model.MetricsSettings(**asdict(config))):
        planner.step(changes.values(), metrics_verbs.LISTENER(True, config.port, list(config.allow)))


async def plan_storage(
    planner: Planner, current: model.StorageSettings | None, wanted: model.StorageSettings, has_network: bool
) -> None:
    """Plan the storage.  It is never disabled, and no machine is removed from it."""
    is_own = bool(wanted.machines or wanted.devices or wanted.size)
    is_external = current is not None and current.external is not None
    if wanted.external is not None and is_own:
        raise BadRequest("external cannot be combined with machines, devices or size")
    if current is not None and (is_own if is_external else wanted.external is not None):
        raise Failed("this cluster has another kind of storage; run 'argosy storage disable' first")
    if wanted.external is not None:
        await _plan_connection(planner, current.external if current is not None else None, wanted.external)
    elif not is_external:
        if not has_network:
            raise Failed("replicated storage needs the private network; add 'network: {}' to the file")
        await _plan_members(planner, current, wanted)
    if wanted.sync is not None and (changes := differences(current, wanted, "sync")):
        planner.step(changes.values(), storage_verbs.CONFIGURE(wanted.sync))


async def _plan_members(planner: Planner, current: model.StorageSettings | None, wanted: model.StorageSettings) -> None:
    members = (current.machines or ()) if current is not None else ()
    devices = {name: path for name, path in wanted.devices.items() if name not in members}
    new = [name for name in wanted.machines or () if name not in members]
    if current is not None:
        new = list(dict.fromkeys([*new, *devices]))
        is_resized = not new and current.size and wanted.size and wanted.size >> 20 != current.size >> 20
        if is_resized or any(current.devices.get(name) != wanted.devices[name] for name in wanted.devices.keys() - new):
            remedy = "argosy storage disable --machine MACHINE"
            planner.postpone("a machine's disk is replaced only after it has left the storage", remedy)
        if not new:
            return
    args = storage_verbs.EnableArguments(new, devices, wanted.size or 0)
    cluster = cluster_of(await planner.call.read(lambda store: store.live.get(CLUSTER))) or StorageCluster("")
    status = await planner.call.status()
    chosen = storage.new_members(planner.call, cluster, args, status.voters)
    names = (f"{planner.call.fleet.machine_name(machine)} {device}".strip() for machine, device in chosen.items())
    changes = [f"enable on {', '.join(names)}", *differences(None, wanted, "size").values()]
    planner.step(changes, storage_verbs.ENABLE.of(args))


async def _plan_connection(planner: Planner, current: model.CephSettings | None, wanted: model.CephSettings) -> None:
    new = merged(current or model.CephSettings(user="argosy"), wanted)
    args = storage_verbs.ConnectArguments(
        list(new.monitors or ()), new.user or "", b"", new.pool or "", new.size or 0, new.file_system or ""
    )
    cluster = storage.external_cluster(args)
    changes = differences(current, replace(new, monitors=cluster.external_monitors, user=cluster.user))
    # The command always takes a key, so the stored one suffices only while nothing changes.
    if await planner.new_credential(CLIENT_KEY, new.key_secret, can_keep=current is not None and not changes):
        command = storage_verbs.CONNECT.of(replace(args, value_secret=new.key_secret or ""))
        planner.step([*changes.values(), f"key: from the secret {new.key_secret}"], command)


async def plan_system_updates(
    planner: Planner, current: model.SystemUpdateSettings | None, wanted: model.SystemUpdateSettings
) -> None:
    """Plan the maintenance windows, and the other rules for reboots."""
    current = current or model.SystemUpdateSettings(**asdict(policy.Policy()))
    if changes := differences(current, wanted):
        policy.policy(mentioned(merged(current, wanted)))
        planner.step(changes.values(), release_verbs.POLICY({name: getattr(wanted, name) for name in changes}))


async def plan_target(planner: Planner, name: str, current: model.Settings, wanted: model.Settings) -> None:
    """Plan one target of notifications."""
    secret = wanted.notifications[name].url_secret
    exists = name in current.notifications
    if len({*current.notifications, *wanted.notifications}) > TARGETS_MAX and not exists:
        raise Failed(f"targets_max: a cluster has at most {TARGETS_MAX} targets")
    if not (url := await planner.new_credential(SECRETS_PREFIX + name, secret, can_keep=exists)):
        return
    service_of(url)
    # The command would keep the other target instead, so this step would never take effect.
    for other in current.notifications:
        if await planner.has_value(SECRETS_PREFIX + other, url):
            raise Failed(
                f"the target {other} has this URL already; rename it here, or run 'argosy notify remove {other}'"
            )
    for other, target in wanted.notifications.items():
        if other < name and other not in current.notifications and await planner.has_value(target.url_secret, url):
            raise Failed(f"the target {other} has the same URL; remove one of them")
    change = f"{'replace the URL with that' if exists else 'add, with the URL'} in the secret {secret}"
    planner.step([change], notify_verbs.ADD(url="", name=name, url_secret=secret))


async def plan_heartbeat(planner: Planner, current: model.TargetSettings | None, wanted: model.TargetSettings) -> None:
    """Plan the heartbeat.  The same URL changes nothing, so applying a file does not confirm a restored cluster."""
    secret = wanted.url_secret
    if url := await planner.new_credential(HEARTBEAT_SECRET, secret, can_keep=current is not None):
        check_url(url)
        planner.step([f"call the URL in the secret {secret}"], notify_verbs.SET_HEARTBEAT(url_secret=secret))
