"""A new command that can change an application must join the journeys, or say why it does not."""

from __future__ import annotations

from collections.abc import Iterator

import click

from argosy.cli.main import cli

from .pool.steps import ORDINARY_STEPS, STEPS_WITH_SITES
from .steps import STEPS_WITH_PREVIEWS

#: By the reason, the commands that have no step. Each is named, so that a new command of a group is not excused.
EXEMPTIONS = {
    "It only reads.": (
        "access list, access log, actor list, app backups, app convert, app forward, app list, app logs, app plan, "
        "app routes, app status, certificate authority, certificate list, check-config, cluster authority, "
        "cluster backups, cluster export, cluster operations, cluster snapshot save, cluster status, doctor, events, "
        "examples, image list, ingress list, ingress logs, kv get, kv ls, kv render, kv watch, kv watch-exec, "
        "lock history, lock queue, lock status, lock wait, machine list, machine show, network check, network status, "
        "notify list, registry list, release list, release status, secret list, secret recovery-key, service list, "
        "storage status, top, unit cat, unit files, unit history, unit list, unit logs, unit plan, unit status, "
        "unit verify, unit versions, unit why, version, volume backups, volume dump, volume list, volume show, "
        "volume fetch, volume snapshots"
    ),
    "It decides who may join or connect, or who is told, and stops no unit.": (
        "access grant, access revoke, cluster add, cluster metrics, cluster token, cluster user-data, notify add, "
        "notify heartbeat, notify remove, notify test"
    ),
    "It changes the store, which services without a client for it do not notice.": (
        "cluster format, cluster history, cluster move-store, kv del, kv put"
    ),
    "It starts real processes, or works on the files of a host.": (
        "cluster recover, cluster snapshot restore, cluster takeover, cluster upgrade, console, demo, demo-update, "
        "down, local boot, local kill, local pause, local resume, os build, os install, release build, "
        "release keygen, release sign, "
        "start, up"
    ),
    "It steers system releases or the reboot lock, and these machines update by packages; see updates/.": (
        "lock acquire, lock allow, lock set-max, release forget, release halt, release pause, release policy, "
        "release publish, release resume, release rollback, release rollout, release trust"
    ),
    "It concerns TLS, DNS or the floating address, which these visitors do not use; see ingress/ and steering/.": (
        "certificate add, certificate remove, certificate renew, ingress confirm, ingress dns disable, "
        "ingress dns enable, ingress test"
    ),
    "It concerns pushed or private images, and these are public; see images/.": (
        "image prune, image push, registry login, registry logout"
    ),
    "It concerns stalled hosts, and these only lose power or links; see scheduling/test_grace.py.": (
        "cluster stall-grace, machine end-grace"
    ),
    "It is a tool for debugging; the runs of fleet.py kill random actors.": "actor ask, actor kill, actor tell",
    "Every journey begins with it, and no packets are simulated that its settings could affect.": "network enable",
    "It changes only where Ceph keeps its copies; see storage/test_sites.py.": "storage spread",
    "It affects only volumes that are created later.": "storage configure, storage connect",
    "It is needed only when no voter has the key of the secrets.": "secret recover",
    "It needs the processes or the files of a real container.": "app cp, app exec, app run, unit exec, volume repair",
    "It changes a size, a limit or a page, of which the model knows nothing.": (
        "app maintenance set, app releases, volume resize"
    ),
    "It cancels a running operation, and journeys run one at a time; see apps/test_conflicts.py.": (
        "app rehearsals, volume cancel"
    ),
    "It overrides a release by hand, until the next one; see apps/test_by_hand.py.": (
        "app scale, unit apply, unit destroy, unit load, unit reload, unit restart, unit rollback, unit rollout, "
        "unit scale, unit start, unit stop, unit submit, unit unload, unit update"
    ),
    "It handles a single volume, whatever the application's releases are; see storage/test_operations.py.": (
        "volume backup, volume move, volume restore"
    ),
    "It changes only which deployments a client refuses; see apps/test_cluster_names.py.": "cluster name",
    "It gives up data on purpose.": "volume forget",
}


def commands_of(group: click.Group, prefix: str = "") -> Iterator[str]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if command.hidden:
            continue
        if isinstance(command, click.Group):
            yield from commands_of(command, f"{prefix}{name} ")
        else:
            yield f"{prefix}{name}"


def test_each_command_has_a_step_or_an_exemption():
    covered = {
        command for step in (*STEPS_WITH_PREVIEWS, *STEPS_WITH_SITES, *ORDINARY_STEPS) for command in step.COMMANDS
    }
    exempted = {name for names in EXEMPTIONS.values() for name in names.split(", ")}
    commands = set(commands_of(cli))
    assert not commands - covered - exempted, "give each of these a step, or a reason in EXEMPTIONS"
    assert not (covered | exempted) - commands, "these commands no longer exist"
    assert not covered & exempted
