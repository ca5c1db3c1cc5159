"""Every setting is exported, or is listed here as left out.

If one of these tests fails for something new, add it to ``argosy_core/rules/settings/model.py`` and to
``argosy/control/handlers/settings/``.  If it is no setting, or must not be in the file, list it here.
"""

from __future__ import annotations

import importlib
import inspect
import pkgutil
import re
from pathlib import Path

import click
import pytest

from argosy.cli.main import cli
from argosy.control.handlers import settings as steps
from argosy.control.rights import Right
from argosy.control.table import COMMANDS
from argosy_core.rules.apps.choices import Kind
from argosy_core.rules.apps.records import AppRecord
from argosy_core.rules.apps.rehearsals.records import Schedule
from argosy_core.rules.backups.policy import Policy as BackupPolicy
from argosy_core.rules.cluster.grace import GracePeriod
from argosy_core.rules.ingress.floating import Floating
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.maintenance_page import MaintenancePage
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.monitoring.listener import MetricsConfig
from argosy_core.rules.network.records import NetworkConfig
from argosy_core.rules.notify.records import Target
from argosy_core.rules.records import Orders
from argosy_core.rules.settings import model
from argosy_core.rules.steering.records import DnsSettings, Election
from argosy_core.rules.storage.cluster import StorageCluster
from argosy_core.rules.storage.volumes import ReplicatedVolume
from argosy_core.rules.updates.policy import Policy as UpdatePolicy

#: What follows ``/_argosy/``, and the keys directly below ``ingress/``, ``network/``, ``notify/`` and ``storage/``.
KEYS = {
    "exported": """
        accepted-advice name
        electorate metrics stall-grace orders locks update-policy apps app-releases app-rehearsals app-previews
        ingress network notify storage config front floating steering targets heartbeat cluster volumes
    """,
    "credentials, and who has them": "access tokens agents secrets secret-key secret-versions release-trust",
    "certificates": "certificates authority acme-account acme-pause",
    "deployed from files, by commands of their own": "units versions files file-pieces images image-tags releases",
    "temporary": """
        app-candidates app-clones app-restores rebalance reboot-round rebuild release-rollouts restarts rollouts
        retirement
        app-remembered brake-release volume-operations
    """,
    "state that the cluster keeps by itself": """
        app-backup-histories
        alive audit done endpoints last-file-offer last-volume-operation machines moves past-clones past-stalls place
        reacted recovery-key-saved refusals removed stalls state timers updates volume-reclaimed
        routes last-claim serving confirmations peers reach subnets members tests notices reported waiting failure clients usage
        config-further sites repositories unreached backup-images late-writes takeover warm-copies
        services addresses aliases doubts testimonies snapshots status lineage image-holders app-failure-logs pauses
    """,
}
#: By record: the section that exports it, its fields that have other names there, and those that are left out.
RECORDS = {
    NetworkConfig: (model.NetworkSettings, "", ""),
    UpdatePolicy: (model.SystemUpdateSettings, "", ""),
    MetricsConfig: (model.MetricsSettings, "", ""),
    GracePeriod: (model.ClusterSettings, "seconds", ""),
    Orders: (model.MachineSettings, "", "drain rebooting turn request clearance quarantine may_reboot_until"),
    IngressConfig: (model.AcmeSettings, "machine_metadata acme", "acme_dns_cluster"),
    Front: (model.IngressSettings, "", ""),
    Floating: (model.FloatingSettings, "", "password peers"),
    Election: (model.FloatingSettings, "command_s", "cluster"),
    DnsSettings: (model.RecordSettings, "", "cluster"),
    Target: (model.TargetSettings, "", "service added_at sent is_sending may_repeat failures last chars_max"),
    StorageCluster: (
        model.CephSettings,
        "members external_monitors external_room default_sync",
        "fsid phase next_number vacancies since failure spread distances",
    ),
    ReplicatedVolume: (model.VolumeSettings, "kind grows", "name sync state held_by"),
    BackupPolicy: (model.BackupSettings, "daily weekly monthly dump_s", "taken_over"),
    Schedule: (model.UpdateSettings, "compares", "sponsor since due problem"),
    MaintenancePage: (model.AppSettings, "html", ""),
    AppRecord: (
        model.AppSettings,
        "keep starts_first",
        "releases current deployment checkout half_restored failed_images platforms window retired sealed_out "
        "monitoring",
    ),
}
#: The same for the options of commands.
OPTIONS = {
    "network enable": (model.NetworkSettings, "", ""),
    "storage enable": (model.StorageSettings, "", "accept_distance"),
    "storage configure": (model.StorageSettings, "", ""),
    "storage connect": (model.CephSettings, "key_file", ""),
    "ingress dns enable": (model.RecordSettings, "credentials", "dry_run"),
    "notify add": (model.TargetSettings, "url name file", ""),
    "notify heartbeat": (model.TargetSettings, "url file", "remove"),
    "release policy": (model.SystemUpdateSettings, "", ""),
    "app update": (model.UpdateSettings, "name compares", "check"),
    "app backup": (model.BackupSettings, "name daily weekly monthly dump_s verify tests", "take_over"),
    "cluster backup": (model.BackupSettings, "daily weekly monthly", "take_over"),
    "cluster name": (model.ClusterSettings, "new_name remove", ""),
    "doctor": (model.ClusterSettings, "accept no_accept", "skip verbose"),
    "cluster voters": (model.ClusterSettings, "size", "promote demote"),
    "cluster stall-grace": (model.ClusterSettings, "duration", ""),
    "cluster metrics": (model.MetricsSettings, "choice", ""),
    "cluster history": (model.ClusterSettings, "revisions age", ""),
    "lock set-max": (model.ClusterSettings, "count group", ""),
    "machine metadata": (model.MachineSettings, "name changes", ""),
    "machine updates": (model.SystemUpdateSettings, "choice", "now"),
    # --machine gives machines a label, and selects that label.
    "ingress enable": (
        model.IngressSettings,
        "machines all_machines trusted_proxy floating_address floating_token_file",
        "floating_take_over",
    ),
    "app releases": (model.AppSettings, "name keep order", "again"),
    "app maintenance set": (model.AppSettings, "name page default_page", ""),
    "app previews": (model.PreviewSettings, "name off", "again"),
    "volume replicate": (model.VolumeSettings, "name shared", ""),
    "volume resize": (model.VolumeSettings, "name", ""),
    "volume localize": (model.VolumeSettings, "name", "machine"),
    "app deploy": (
        model.AppSettings,
        "name removed_routes omitted included healed unhealed closed_ports opened_ports adopt_path",
        """
        path files env_files adopt_routes profiles clone adopt_from adopt_project no_adopt pull no_snapshot rehearse
        maintenance tests allow_incompatible_data allow_shared_data cluster adopt_again verbose preview
        kept_mounts released_mounts ignore_obstacles accepted ended_profiles no_backup
        """,
    ),
}
#: The verbs that need the right to operate or to administer, except ``host.*``, which machines send each other.
VERBS = {
    "applied": """
        app.backup app.deploy app.keep app.maintenance app.order app.update app.verify cluster.backup cluster.history
        cluster.stall-grace cluster.voters ingress.dns.disable ingress.dns.enable ingress.enable-with-provider
        lock.set-max machine.metadata network.enable notify.add release.policy storage.configure storage.connect
        cluster.rename doctor.accept
        heartbeat.set cluster.metrics storage.enable unit.destroy volume.localize volume.replicate volume.resize
        app.configure-previews
    """,
    "moves data, so it first says how much": "storage.spread",
    "the same setting, by another verb": "ingress.enable",
    "removes a feature or a machine, which a file never does": """
        app.remove ingress.disable machine.remove machine.retire notify.remove heartbeat.remove storage.disable
    """,
    "credentials and certificates, and who has them": """
        access.grant access.revoke authority.keys certificate.add certificate.authority certificate.reissue
        certificate.remove certificate.server cluster.token join release.trust secret.delete secret.keep-version
        secret.recover secret.recovery-key secret.rotate secret.set
    """,
    "the store's location and format, and its data": "cluster.format cluster.move-store kv.del kv.put",
    "deployed from files, by commands of their own": """
        app.data-rollback app.rollback app.scale file.offer file.put image.begin image.copy image.push image.write
        release.forget release.publish release.put unit.apply unit.load unit.rollback unit.rollout unit.scale
        unit.submit unit.unload unit.update
    """,
    "an operation, or a temporary state": """
        actor.ask actor.kill actor.tell app.cancel-rehearsal app.clone app.clone-deploy app.end-run app.rehearse
        app.restart app.restart-services app.restore app.run app.start app.stop cluster.promote cluster.rebalance
        cluster.rebuild cluster.transfer image.prune ingress.confirm ingress.test ingress.test.step lock.acquire
        cluster.costs cluster.release-brake lock.allow release.rollback
        lock.release machine.cancel-reboots machine.drain machine.end-grace machine.reboot machine.undrain notify.test
        release.halt release.pause release.resume release.rollout unit.reload unit.restart unit.restart-rolling
        unit.start unit.stop volume.cancel volume.delete volume.delete-snapshot
        volume.forget volume.import volume.import-piece volume.init-repository volume.repair
        volume.restore volume.start-move app.evict-preview app.open-preview app.remove-preview
        standby.retry-takeover standby.takeover
    """,
    "a step of a backup, a restore, a clone or a rebuild": """
        app.backup-keep-images app.backup-make-room
        app.backup-drop-moment app.backup-file app.backup-inventory app.backup-layer app.backup-moment
        app.backup-changes app.backup-history app.backup-before-release app.backup-repository
        app.backup-secret app.backup-task app.clone-fail app.clone-fill app.clone-secret app.clone-tend
        app.restore-check app.restore-end app.restore-fetch app.restore-release app.restore-renew app.restore-secret
        app.restore-save
        app.restore-stop app.restore-switch app.restore-tag cluster.backup-key cluster.rebuild-advance
        cluster.rebuild-copy cluster.rebuild-examine cluster.rebuild-list cluster.rebuild-open
    """,
    "only reads": """
        access.list access.log app.await-run app.backups app.check-data app.check-updates app.lost-images app.observe
        app.plan-data-rollback app.plan-restore app.plan-takeover app.plan-update app.rehearsal-obstacles
        app.rehearsal-subjects cluster.backups cluster.plan-settings cluster.plan-takeover cluster.settings
        cluster.snapshot file.compare file.written image.layers image.resolve image.show image.unused image.volumes
        file.live-tree machine.exposure machine.plan-retirement machine.volatile-paths
        ingress.test.plan kv.browse kv.get kv.ls kv.watch release.missing secret.list secret.plan-version
        secret.users unit.newer-settings standby.plan-takeover standby.probe standby.standing standby.takeover-status
        volume.backups volume.open-dump volume.open-files volume.path volume.plan-restore volume.read-dump
    """,
}
#: The sections whose keys are options of their parent's command, with the prefix of those options.
_PREFIXED = {model.IngressSettings: {"acme": model.AcmeSettings, "floating": model.FloatingSettings}}
_OF_ONE_CALL = {"as_json", "no_block", "verbose", "yes", "new_repository", "preview"}


def unaccounted(names, section, renamed: str, left_out: str) -> set[str]:
    spellings = {spelling for name in section.__struct_fields__ for spelling in (name, f"{name}_s", f"acme_{name}")}
    for prefix, inner in _PREFIXED.get(section, {}).items():
        spellings.update(f"{prefix}_{name}" for name in inner.__struct_fields__)
    return set(names) - spellings - {*renamed.split(), *left_out.split()}


def test_every_key_of_the_store_is_exported_or_left_out():
    root = Path(__file__).parents[3]
    source = "".join(
        path.read_text()
        for folder in ("argosy_core/rules", "actors", "argosy/control")
        for path in (root / folder).rglob("*.py")
    )
    found = re.findall(r'(?:b"/_argosy/|\b(?:INGRESS|NETWORK|NOTIFY|STORAGE) \+ b")([a-z-]+)', source)
    assert len(set(found)) > 50
    assert set(found) - {key for keys in KEYS.values() for key in keys.split()} == set()


@pytest.mark.parametrize("record", RECORDS, ids=lambda record: record.__name__)
def test_every_field_of_a_record_with_settings_is_exported_or_left_out(record):
    assert unaccounted(record.__struct_fields__, *RECORDS[record]) == set()


@pytest.mark.parametrize("words", OPTIONS)
def test_every_option_of_a_command_with_settings_is_exported_or_left_out(words):
    command = cli
    for word in words.split():
        command = command.get_command(click.Context(command), word)
    assert unaccounted((option.name for option in command.params), *OPTIONS[words]) <= _OF_ONE_CALL


def test_every_verb_that_can_change_something_is_applied_or_left_out():
    changing = {verb for verb, row in COMMANDS.items() if row.right in (Right.OPERATE, Right.ADMINISTER)}
    listed = {verb for verbs in VERBS.values() for verb in verbs.split()}
    assert {verb for verb in changing - listed if not verb.startswith("host.")} == set()
    assert listed <= COMMANDS.keys()


def test_the_planner_uses_every_verb_that_is_listed_as_applied():
    modules = (
        importlib.import_module(found.name) for found in pkgutil.iter_modules(steps.__path__, f"{steps.__name__}.")
    )
    used = {
        getattr(getattr(module, alias), name)
        for module in modules
        for alias, name in re.findall(r"\b(\w+_verbs)\.([A-Z_]+)\b", inspect.getsource(module))
    }
    assert {verb.name for verb in used} == set(VERBS["applied"].split())


def test_every_kind_of_stored_choice_is_exported_or_left_out():
    """A deployment finds the networks of other applications by itself, and answers to its questions have no option."""
    exported = {Kind.ROUTE, Kind.OMISSION, Kind.HEALING, Kind.CLOSED_PORT}
    assert set(Kind) == exported | {Kind.NETWORK, Kind.DATABASE_PORT, Kind.LIVE_FILES}
