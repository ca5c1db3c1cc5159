"""Commands for disaster recovery: snapshots of the store, a standby's takeover, and a restart from one survivor."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import click

from actors.operator.verbs import cluster as cluster_verbs
from argosy.host.config import HostConfig
from kernel.util.atomic_file import AtomicFile
lazy from argosy.host.membership import HostError
lazy from argosy.host.recovery.survivor import surviving_host
lazy from argosy.host.restore import restore
lazy from argosy.host.snapshot_source import ImportOptions
lazy from argosy_core.rules.standby.takeover import Choices, Survivors

from ...output import show
from ...output.show import Answer
from ...session import FAILED, ClientSession, die
from ...usage.help import Group
from ..options import answers, as_json_option, pass_session
lazy from ...etcd_flags.restoring import restore_for_etcd
lazy from ...takeover.steps import take_over
lazy from .lost_quorum import recover


@click.group("snapshot", cls=Group)
def snapshot() -> None:
    """Back up the store, and restore it as a new cluster."""


@snapshot.command("save")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@answers
@pass_session
def snapshot_save(session: ClientSession, file: Path) -> Answer:
    """Save a snapshot of the whole store to FILE."""
    size = save_snapshot(session, file)
    return Answer({"file": str(file), "bytes": size}, f"{file}: {size} bytes")


def save_snapshot(session: ClientSession, file: Path) -> int:
    """Write the store to a private file; returns its size."""
    temporary = file.with_name(file.name + ".part")
    with AtomicFile(file, mode=0o600, sync=True, temporary=temporary) as out:
        return sum(out.write(piece) for piece in snapshot_pieces(session))


def snapshot_pieces(session: ClientSession) -> Iterator[bytes]:
    """Yield a new snapshot of the store, and show the progress in a terminal."""
    made = session.fetch(cluster_verbs.SNAPSHOT.query())
    with show.progress("snapshot", made.bytes) as advance:
        for number in range(made.chunks):
            piece = session.fetch(cluster_verbs.snapshot_chunk(made.token, number)).data
            yield piece
            advance(len(piece))


@snapshot.command("restore")
@click.argument("file", type=click.Path(exists=True, path_type=Path))
@click.option("--data-dir", required=True, help="Where the new cluster's first host will keep its state.")
@click.option("--name", required=True, help="The name of the new cluster's first host.")
@click.option("--transport", default="127.0.0.1:7001", show_default=True, help="HOST:PORT for cluster traffic.")
@click.option("--client", multiple=True, help="HOST:PORT for HTTP; repeatable.")
@click.option(
    "--recovery-key",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="The output of `argosy secret recovery-key`; without it the secrets in FILE cannot be read.",
)
@click.option(
    "--initial-advertise-peer-urls",
    default="",
    help="This member's peer URL; restores for Argosy's etcd executable instead of a host.",
)
@click.option(
    "--initial-cluster",
    default="",
    help="For the etcd executable: NAME=URL,... of all members; default: only this member.",
)
@click.option(
    "--initial-cluster-token", default="", help="For the etcd executable: a token that is unique to the new cluster."
)
@click.option(
    "--bump-revision",
    type=click.IntRange(0, 2**48),
    default=0,
    help="Raise the revision by this much and compact the history, to invalidate clients' caches.",
)
@click.option(
    "--mark-compacted", is_flag=True, help="Accepted for compatibility with etcdutl; --bump-revision always compacts."
)
@click.option("--skip-hash-check", is_flag=True, help="Accept an etcd database without a valid checksum.")
@click.option("--skip-v2-keys", is_flag=True, help="Restore an etcd data directory without its v2 keys.")
@click.option(
    "--wal-dir", type=click.Path(path_type=Path), help="etcd's WAL directory, if it is outside the data directory."
)
@answers
def snapshot_restore(
    file: Path,
    data_dir: str,
    name: str,
    transport: str,
    client: tuple[str, ...],
    recovery_key: Path | None,
    bump_revision: int,
    mark_compacted: bool,
    skip_hash_check: bool,
    skip_v2_keys: bool,
    wal_dir: Path | None,
    **initial: str,
) -> Answer:
    """Create a new cluster from FILE: a snapshot of Argosy or of etcd, or the data directory of a stopped etcd.

    The new cluster has one host, and others join it with a token. With the --initial options, its members run Argosy's
    etcd executable instead, and every member restores the same snapshot.

    An etcd snapshot keeps its revisions and history. With an Argosy snapshot, the revision jumps ahead to invalidate
    watches and caches from the old cluster.
    """
    flags = {flag.replace("_", "-"): value for flag, value in initial.items() if value}
    if flags and (client or recovery_key or transport != HostConfig().transport):
        raise click.UsageError(
            "--transport, --client and --recovery-key restore an Argosy host, and cannot be combined with etcd's "
            "--initial-* flags"
        )
    if mark_compacted and not bump_revision:
        raise click.UsageError("--mark-compacted needs --bump-revision")
    options = ImportOptions(skip_hash_check, skip_v2_keys, wal_dir)
    try:
        if flags:
            flags = {"name": name, "data-dir": data_dir, **flags}
            restored, command = restore_for_etcd(file, flags, options, bump_revision)
        else:
            config = HostConfig(name=name, data_dir=data_dir, transport=transport, client=list(client))
            restored = restore(file, config, recovery_key, options=options, bump=bump_revision)
            command = ["argosy", "start", "--data-dir", data_dir, "--name", name, "--transport", transport]
            command += [word for address in client for word in ("--client", address)]
    except HostError as error:
        die(str(error), FAILED)
    lines = [
        f"{data_dir}: {restored.keys} keys at revision {restored.revision}; start it with",
        f"  {shlex.join(command)}",
        *restored.notes,
    ]
    for secret, units in restored.locked.items():
        needed = f"; these units cannot start without it: {', '.join(units)}" if units else ""
        lines.append(f"secret {secret}: its key is missing{needed}")
    if restored.locked:
        lines.append(
            "'argosy secret recover FILE' gives the running cluster a recovery key; 'secret set' replaces a secret"
        )
    return Answer(asdict(restored), *lines)


@click.command("takeover")
@click.option(
    "--old-machines-are-off",
    is_flag=True,
    help="Confirm that the first server is off, and stays off until you add it again.",
)
@click.option(
    "--survivors",
    type=click.Choice(["keep", "restore"]),
    help="For an application that has lost only some of its volumes: keep the newer data of the others, or restore "
    "them to the same backup.",
)
@click.option("--use-copies", is_flag=True, help="Use the standby's copies as they are if a repository cannot be read.")
@click.option("--dry-run", is_flag=True, help="Show what a takeover would lose, and change nothing.")
@as_json_option
@pass_session
def cluster_takeover(
    session: ClientSession,
    old_machines_are_off: bool,
    survivors: str | None,
    use_copies: bool,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Let the standby take over from a first server that has failed.

    The command shows what will be lost, and asks for confirmation. The standby then becomes the only voter, restores
    the lost volumes, and starts the applications. The command is refused while the first server's host answers.

    It exits with 0 when all applications run. Repeat it after an interruption, or to retry those that do not.
    """
    choices = Choices(Survivors(survivors) if survivors else None, use_copies)
    take_over(session, choices, old_machines_are_off, dry_run, as_json).print(as_json)


@click.command("recover")
@click.option("--data-dir", required=True, help="The data directory of a surviving host, which must be stopped.")
@click.option("--confirm", required=True, help="The name of that host, as a confirmation.")
@click.option(
    "--last-copy",
    is_flag=True,
    help="Also continue with this machine's copy of the replicated volumes. This cannot be undone.",
)
@click.option(
    "--old-machines-are-off",
    is_flag=True,
    help="Confirm that the other machines are off for good. The cluster then takes over the retention of earlier "
    "backups, the floating address, the DNS records and the heartbeat.",
)
@click.option("--yes", "-y", is_flag=True, help="Skip the countdown for a survivor that has long been out of contact.")
@answers
def cluster_recover(
    data_dir: str, confirm: str, last_copy: bool = False, old_machines_are_off: bool = False, yes: bool = False
) -> Answer:
    """Recover from a permanent loss of quorum, using one surviving host.

    The command is refused while a majority of the voters is reachable. The host's containers keep running. Writes that
    only the lost hosts had are lost, and all other machines must join again as new ones.

    You can repeat the command after an interruption, or to add an option. For the second of two servers, use
    'argosy cluster takeover' instead.
    """
    try:
        with surviving_host(Path(data_dir).absolute(), confirm) as survivor:
            return recover(survivor, last_copy, old_machines_are_off, yes)
    except HostError as error:
        die(str(error), FAILED)
