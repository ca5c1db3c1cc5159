"""Derives the cluster's settings from the records in a store."""

from __future__ import annotations

from msgspec.structs import asdict, replace

from actors.operator.verbs.apps.rehearsal import NEVER
from argosy_core.rules.apps import choices
from argosy_core.rules.apps.clones.records import CLONES, PREVIEWS, PreviewSettings
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Contents, Phase, release_key
from argosy_core.rules.apps.rehearsals.records import REHEARSALS, Probe, Purpose, Rehearsals
from argosy_core.rules.apps.service_names import ServiceNames, recorded_in
from argosy_core.rules.backups import policy as backup_policy
from argosy_core.rules.backups import tasks
from argosy_core.rules.backups.timers import calendar_of
from argosy_core.rules.cluster.grace import GRACE, GracePeriod
from argosy_core.rules.cluster.name import CLUSTER_NAME, ClusterName
from argosy_core.rules.ingress import records as ingress_records
from argosy_core.rules.ingress.floating import FLOATING, Floating
from argosy_core.rules.ingress.front import FRONT, Front
from argosy_core.rules.ingress.maintenance_page import MaintenancePage
from argosy_core.rules.monitoring.listener import METRICS, MetricsConfig
from argosy_core.rules.network import records as network_records
from argosy_core.rules.notify.heartbeat import HEARTBEAT, HEARTBEAT_SECRET
from argosy_core.rules.notify.records import SECRETS_PREFIX, TARGETS
from argosy_core.rules.records import (
    ELECTORATE,
    MACHINES,
    ORDERS,
    UNITS,
    UPDATE_POLICY,
    VOLUMES,
    Desired,
    MachineRecord,
    Orders,
    Record,
    UnitRecord,
    VoterCount,
    key_of,
)
from argosy_core.rules.settings import model
from argosy_core.rules.settings.model import exported_name
from argosy_core.rules.steering.records import (
    DNS_SECRET,
    DNS_SETTINGS,
    ELECTION,
    TOKEN_SECRET,
    DnsSettings,
    Election,
    Provider,
)
from argosy_core.rules.storage import cluster as storage
from argosy_core.rules.storage.daemons import ROLE_KEY
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.troubles.acceptance import ACCEPTED, AcceptedAdvice
from argosy_core.rules.updates.policy import Policy
from argosy_core.rules.volumes import host_paths
from argosy_core.store import locks, retention
from argosy_core.store.store import Store, prefix_end

#: The arguments before the command of a test that is given as one string.
SHELL = ("/bin/sh", "-c")
#: The records that hold settings: single keys, and prefixes.
_KEYS = (
    ELECTORATE,
    GRACE,
    CLUSTER_NAME,
    ACCEPTED,
    METRICS,
    UPDATE_POLICY,
    network_records.CONFIG,
    storage.CLUSTER,
    ingress_records.CONFIG,
    FRONT,
    FLOATING,
    ELECTION,
    DNS_SETTINGS,
    HEARTBEAT,
)
_PREFIXES = (
    APPS,
    CLONES,
    PREVIEWS,
    RELEASES,
    REHEARSALS,
    REPLICATED,
    MACHINES,
    ORDERS,
    TARGETS,
    locks.LOCKS_PREFIX,
    key_of(UNITS, "backup."),
)


class StoredSettings:
    """The settings at one revision.  The constructor only collects records, so it may run on the store's actor."""

    def __init__(self, store: Store) -> None:
        self._values = {key: item.value for key in _KEYS if (item := store.live.get(key)) is not None}
        self._names: dict[bytes, list[str]] = {}
        for prefix in _PREFIXES:
            values = {key: item.value for key, item in store.range(prefix, prefix_end(prefix))}
            self._values |= values
            self._names[prefix] = [key[len(prefix) :].decode() for key in values]
        copies = (key for key, _ in store.range(VOLUMES, prefix_end(VOLUMES)) if b".path." in key)
        self._volumes: dict[str, set[str]] = {}  # the replicated ones and those of host paths, by application
        for volume in (*self._names[REPLICATED], *(key.rpartition(b"/")[2].decode() for key in copies)):
            self._volumes.setdefault(volume.partition(".")[0], set()).add(volume)
        is_chosen = not retention.is_default(store) and not retention.is_of_members(store)
        self._history = retention.limits_of(store) if is_chosen else None

    def _find[R: Record](self, kind: type[R], key: bytes) -> R | None:
        value = self._values.get(key)
        return kind.load(value) if value is not None else None

    def application_names(self) -> list[str]:
        """Return the names of the applications, without clones."""
        return [name for name in self._names[APPS] if key_of(CLONES, name) not in self._values]

    def without_applications(self) -> model.Settings:
        """Return all other settings."""
        network = self._find(network_records.NetworkConfig, network_records.CONFIG)
        metrics = self._find(MetricsConfig, METRICS)
        policy = self._find(Policy, UPDATE_POLICY)
        backup = self._backup(WHOLE_CLUSTER)
        return model.Settings(
            cluster=self._cluster(),
            machines=self._machines(),
            network=model.NetworkSettings(**asdict(network)) if network is not None else None,
            metrics=model.MetricsSettings(**asdict(metrics)) if metrics is not None else None,
            storage=self._storage(),
            ingress=self._ingress(),
            system_updates=model.SystemUpdateSettings(**asdict(policy)) if policy is not None else None,
            notifications={
                name: model.TargetSettings(exported_name(SECRETS_PREFIX + name)) for name in self._names[TARGETS]
            },
            heartbeat=model.TargetSettings(exported_name(HEARTBEAT_SECRET)) if HEARTBEAT in self._values else None,
            backup=replace(backup, dump_timeout=None, max_pause=None) if backup is not None else None,
        )

    def _cluster(self) -> model.ClusterSettings:
        voters = self._find(VoterCount, ELECTORATE)
        grace = self._find(GracePeriod, GRACE)
        given = self._find(ClusterName, CLUSTER_NAME)
        accepted = self._find(AcceptedAdvice, ACCEPTED)
        prefix = locks.LOCKS_PREFIX
        groups = (locks.load(self._values[key_of(prefix, name)], name) for name in self._names[prefix])
        return model.ClusterSettings(
            voters=voters.voters if voters is not None else None,
            stall_grace=grace.seconds if grace is not None else None,
            history_revisions=self._history.revisions if self._history is not None else None,
            history_age=self._history.age_ms // 1000 if self._history is not None else None,
            reboot_locks={group.group: group.max for group in groups if group.max != 1},
            name=given.name if given is not None else None,
            accepted_advice=accepted.ids if accepted is not None else None,
        )

    def _machines(self) -> dict[str, model.MachineSettings]:
        found = {}
        for machine in self._names[ORDERS]:
            orders = Orders.load(self._values[key_of(ORDERS, machine)])
            metadata = {key: value for key, value in orders.metadata.items() if key != ROLE_KEY}
            if metadata and (record := self._find(MachineRecord, key_of(MACHINES, machine))) is not None:
                found[record.name] = model.MachineSettings(metadata)
        return found

    def _storage(self) -> model.StorageSettings | None:
        cluster = self._find(storage.StorageCluster, storage.CLUSTER)
        if cluster is None or cluster.phase is storage.Phase.REMOVING:
            return None
        sync = cluster.default_sync is not False
        if cluster.is_external:
            external = model.CephSettings(
                monitors=cluster.external_monitors,
                user=cluster.user,
                key_secret=exported_name(storage.CLIENT_KEY),
                pool=cluster.pool,
                file_system=cluster.file_system,
                size=cluster.external_room,
            )
            return model.StorageSettings(external=external, sync=sync)
        members = [member for member in cluster.members if member.phase is not storage.Phase.REMOVING]
        return model.StorageSettings(
            machines=tuple(sorted(member.name for member in members)),
            devices={member.name: member.device for member in members if member.device},
            size=min((member.size for member in members if not member.device), default=None),
            sync=sync,
        )

    def _ingress(self) -> model.IngressSettings | None:
        if (config := self._find(ingress_records.IngressConfig, ingress_records.CONFIG)) is None:
            return None
        front = self._find(Front, FRONT) or Front()
        acme = {name: getattr(config, f"acme_{name}") for name in model.AcmeSettings.__struct_fields__ if name != "url"}
        return model.IngressSettings(
            machine_metadata=config.machine_metadata,
            trusted_proxies=front.trusted_proxies,
            proxy_protocol=front.proxy_protocol,
            stop_notice=front.stop_notice_s,
            acme=model.AcmeSettings(config.acme, **acme),
            floating=self._floating(),
            dns=self._records(),
        )

    def _floating(self) -> model.FloatingSettings:
        if (election := self._find(Election, ELECTION)) is None:
            shared = self._find(Floating, FLOATING) or Floating("")
            return model.FloatingSettings(shared.addresses, "vrrp", command=shared.command, secret=shared.secret)
        found = model.FloatingSettings(election.addresses, election.provider.value)
        if election.provider is Provider.COMMAND:
            return replace(found, command=election.command, secret=election.secret, timeout=election.command_s)
        return replace(found, token_secret=exported_name(TOKEN_SECRET), endpoint=election.endpoint)

    def _records(self) -> model.RecordSettings | None:
        if (dns := self._find(DnsSettings, DNS_SETTINGS)) is None:
            return None
        zones = tuple(sorted(set(dns.zones.values())))
        return model.RecordSettings(
            tuple(sorted(dns.zones)),
            zones,
            dns.provider,
            exported_name(DNS_SECRET),
            dns.ttl,
            dns.trust_provider or None,
        )

    def application(self, name: str) -> model.AppSettings | None:
        """Return the settings of an application, or None unless it has a live release."""
        record = self._find(AppRecord, key_of(APPS, name))
        if record is None or not record.current or (record.deployment and record.deployment.phase is Phase.REMOVING):
            return None
        live = self._find(Contents, release_key(name, record.current)) or Contents()
        texts = live.texts()
        names = ServiceNames(name, live.by_name(), recorded_in(record))
        # A suspended route is not in effect, and another application may have its name.
        suspended = {choice for choice in choices.suspended(texts) if choice.kind == choices.Kind.ROUTE}
        chosen = [choice for choice in choices.read(texts) if choice not in suspended]
        page = record.maintenance_page or MaintenancePage()
        found = model.AppSettings(
            routes=tuple(f"{route.service}={route.value}" for route in chosen if route.kind == choices.Kind.ROUTE),
            omit=tuple(choice.subject for choice in chosen if choice.kind == choices.Kind.OMISSION),
            heal=tuple(choice.subject for choice in chosen if choice.kind == choices.Kind.HEALING) or None,
            close_ports=tuple(choice.subject for choice in chosen if choice.kind == choices.Kind.CLOSED_PORT) or None,
            volumes=self._volumes_of(name),
            keep_releases=record.keep,
            release_order="stop-first" if record.starts_first is False else None,  # The default is left out.
            maintenance_page=page.html,
            retry_after=page.retry_after_s,
            backup=self._backup(name),
        )
        if (previews := self._find(PreviewSettings, key_of(PREVIEWS, name))) is not None:
            found = replace(found, previews=model.PreviewSettings(**asdict(previews)))
        schedules = (self._find(Rehearsals, key_of(REHEARSALS, name)) or Rehearsals()).schedules
        if drill := schedules.get(Purpose.DRILL):
            found = replace(found, verify=model.DrillSettings(drill.every, tests_of(names, drill.tests)))
        if update := schedules.get(Purpose.UPDATE):
            options = update.min_age, update.compares, update.maintenance
            found = replace(found, updates=model.UpdateSettings(update.every, tests_of(names, update.tests), *options))
        return found

    def _volumes_of(self, application: str) -> dict[str, model.VolumeSettings]:
        found = {}
        for volume in self._volumes.get(application, ()):
            record = self._find(ReplicatedVolume, key_of(REPLICATED, volume))
            path = host_paths.path_of(volume)
            if record is not None and record.is_active and volume.startswith(scoped(application, "")):
                found[path or volume] = model.VolumeSettings(record.kind, None if record.grows else record.size)
            elif path:
                found[path] = model.VolumeSettings("local")
        return found

    def _backup(self, application: str) -> model.BackupSettings | None:
        service = self._find(UnitRecord, key_of(UNITS, tasks.backup_unit(application)))
        if service is None or (task := tasks.BackupTask.of_unit(service.content)) is None:
            return None
        timer = self._find(UnitRecord, key_of(UNITS, tasks.backup_timer(application)))
        is_running = timer is not None and timer.desired is Desired.LAUNCHED
        calendar = calendar_of(timer.content) if timer and is_running else ""
        rules = task.rules
        if rules.keep == backup_policy.KEEP_ALL:  # the command refuses rules by age, which have no effect then
            rules = replace(rules, daily=0, weekly=0, monthly=0)
        return model.BackupSettings(
            repository=task.repository,
            every=calendar or NEVER,
            keep=rules.keep,
            keep_daily=rules.daily,
            keep_weekly=rules.weekly,
            keep_monthly=rules.monthly,
            check_days=rules.check_days,
            dump_timeout=rules.dump_s,
            max_pause=task.max_pause,
        )


def tests_of(names: ServiceNames, probes: tuple[Probe, ...]) -> tuple[model.CheckSettings, ...]:
    """Return the tests of a schedule as people have written them."""
    return tuple(
        model.CheckSettings(names.of_stem(probe.service), probe.argv[-1] if probe.argv[:-1] == SHELL else probe.argv)
        for probe in probes
    )


def read_settings(store: Store) -> model.Settings:
    """Return all settings in a store, such as that of a snapshot.  The addresses of repositories keep passwords."""
    stored = StoredSettings(store)
    found = ((name, stored.application(name)) for name in stored.application_names())
    return replace(stored.without_applications(), applications={name: app for name, app in found if app is not None})
