"""A new command that can change an application must join the journeys, or say why it does not."""

from __future__ import annotations

from collections.abc import Iterator

import click

from cli.main import cli

from .steps import STEPS

#: By the reason, commands and whole groups that have no step.
EXEMPTIONS = {
    "It only reads.": (
        "app backups, app convert, app forward, app list, app logs, app plan, app routes, app status, check-config, "
        "cluster backups, cluster export, cluster operations, cluster status, cluster user-data, doctor, events, "
        "examples, secret list, secret recovery-key, service list, top, version, volume backups, volume dump, "
        "volume list, volume show, volume snapshots"
    ),
    "It changes machines or the cluster's own services, and no application's releases, routes or data.": (
        "access, actor, certificate, cluster add, cluster authority, cluster format, cluster history, cluster metrics, "
        "cluster move-store, cluster rebalance, cluster remove, cluster stall-grace, cluster token, cluster upgrade, "
        "cluster voters, image, ingress, kv, lock, machine, network, notify, os, registry, release, secret recover, "
        "secret rotate, storage"
    ),
    "It starts real processes, or works on the files of a host.": (
        "cluster recover, cluster snapshot, console, demo, demo-update, down, local, start, up"
    ),
    "It needs the processes or the files of a real container.": "app cp, app exec, app run, volume repair",
    "It changes a size, a limit or a page, of which the model knows nothing.": (
        "app maintenance set, app releases, volume resize"
    ),
    "It cancels a running operation, and journeys run one at a time; see apps/test_conflicts.py.": (
        "app rehearsals, volume cancel"
    ),
    "It overrides a release by hand, until the next one; see apps/test_by_hand.py.": "app scale, unit",
    "It handles a single volume, whatever the application's releases are; see storage/test_operations.py.": (
        "volume backup, volume move, volume restore"
    ),
    "It gives up data on purpose.": "secret delete, volume forget",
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
    covered = {command for step in STEPS for command in step.COMMANDS}
    exempted = {name for names in EXEMPTIONS.values() for name in names.split(", ")}
    used = set()
    for command in commands_of(cli):
        entries = {name for name in covered | exempted if f"{command} ".startswith(f"{name} ")}
        assert entries, f"give 'argosy {command}' a step in tests/sim/journeys/steps, or a reason in EXEMPTIONS"
        used |= entries
    assert used == covered | exempted, "a command no longer exists"
    assert not covered & exempted
