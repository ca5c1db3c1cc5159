"""Every setting is exported, or is listed here as left out.

If one of these tests fails for something new, add it to ``fleet/settings/model.py`` and to
``actors/operator/commands/settings/``.  If it is no setting, or must not be in the file, list it here.
"""

from __future__ import annotations

import re
from pathlib import Path

import click
import pytest

import fleet
from cli.main import cli
from fleet.apps.choices import Kind
from fleet.apps.records import AppRecord
from fleet.apps.rehearsals.records import Schedule
from fleet.cluster.grace import GracePeriod
from fleet.ingress.floating import Floating
from fleet.ingress.front import Front
from fleet.ingress.maintenance_page import MaintenancePage
from fleet.ingress.records import IngressConfig
from fleet.network.records import NetworkConfig
from fleet.notify.records import Target
from fleet.records import Orders
from fleet.settings import model
from fleet.steering.records import DnsSettings, Election
from fleet.storage.cluster import StorageCluster
from fleet.storage.volumes import ReplicatedVolume
from fleet.updates.policy import Policy as UpdatePolicy
from fleet.volumes.backup_policy import Policy as BackupPolicy

#: What follows ``/_argosy/``, and the keys directly below ``ingress/``, ``network/``, ``notify/`` and ``storage/``.
KEYS = {
    "exported": """
        electorate stall-grace orders locks update-policy apps app-releases app-rehearsals
        ingress network notify storage config front floating steering targets cluster volumes
    """,
    "credentials, and who has them": "access tokens agents secrets secret-key secret-versions release-trust",
    "certificates": "certificates authority acme-account acme-pause",
    "deployed from files, by commands of their own": "units versions files file-pieces images image-tags releases",
    "temporary": """
        app-candidates app-clones app-restores rebalance reboot-round rebuild release-rollouts restarts rollouts
        volume-operations
    """,
    "state that the cluster keeps by itself": """
        alive audit done endpoints last-file-offer last-volume-operation machines moves past-clones past-stalls place
        reacted recovery-key-saved refusals removed stalls state timers updates volume-reclaimed
        routes last-claim serving confirmations peers subnets members tests notices reported failure clients usage
        services addresses aliases doubts testimonies snapshots status
    """,
}
#: By record: the section that exports it, its fields that have other names there, and those that are left out.
RECORDS = {
    NetworkConfig: (model.NetworkSettings, "", ""),
    UpdatePolicy: (model.SystemUpdateSettings, "", ""),
    GracePeriod: (model.ClusterSettings, "seconds", ""),
    Orders: (model.MachineSettings, "", "drain rebooting turn"),
    IngressConfig: (model.AcmeSettings, "machine_metadata acme", "acme_dns_cluster"),
    Front: (model.IngressSettings, "", ""),
    Floating: (model.FloatingSettings, "", "password peers"),
    Election: (model.FloatingSettings, "command_s", "cluster"),
    DnsSettings: (model.RecordSettings, "", "cluster"),
    Target: (model.TargetSettings, "", "service added_at sent is_sending may_repeat failures last chars_max"),
    StorageCluster: (
        model.CephSettings,
        "members external_monitors external_room default_sync",
        "fsid phase next_number vacancies since failure",
    ),
    ReplicatedVolume: (model.VolumeSettings, "kind grows", "name sync state held_by"),
    BackupPolicy: (model.BackupSettings, "daily weekly monthly dump_s", "taken_over"),
    Schedule: (model.UpdateSettings, "compares", "sponsor since due problem"),
    MaintenancePage: (model.AppSettings, "html", ""),
    AppRecord: (
        model.AppSettings,
        "keep",
        "releases current deployment checkout half_restored failed_images platforms window",
    ),
}
#: The same for the options of commands.
OPTIONS = {
    "network enable": (model.NetworkSettings, "", ""),
    "storage enable": (model.StorageSettings, "", ""),
    "storage configure": (model.StorageSettings, "", ""),
    "storage connect": (model.CephSettings, "key_file", ""),
    "ingress dns enable": (model.RecordSettings, "credentials", "dry_run"),
    "notify add": (model.TargetSettings, "url name file", ""),
    "release policy": (model.SystemUpdateSettings, "", ""),
    "app update": (model.UpdateSettings, "name compares", "check"),
    "app backup": (model.BackupSettings, "name daily weekly monthly dump_s verify tests", "take_over"),
    "cluster backup": (model.BackupSettings, "daily weekly monthly", "take_over"),
}
_OF_ONE_CALL = {"as_json", "no_block", "yes"}


def unaccounted(names, section, renamed: str, left_out: str) -> set[str]:
    spellings = {spelling for name in section.__struct_fields__ for spelling in (name, f"{name}_s", f"acme_{name}")}
    return set(names) - spellings - {*renamed.split(), *left_out.split()}


def test_every_key_of_the_store_is_exported_or_left_out():
    root = Path(fleet.__file__).parent.parent
    source = "".join(path.read_text() for folder in ("fleet", "actors") for path in (root / folder).rglob("*.py"))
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


def test_every_kind_of_stored_choice_is_exported_or_left_out():
    """A deployment finds the networks of other applications by itself."""
    assert set(Kind) == {Kind.ROUTE, Kind.OMISSION} | {Kind.NETWORK}
