"""Commands for disaster recovery: snapshots of the store, and a restart from one surviving host."""

from __future__ import annotations

import shlex
from dataclasses import asdict
from pathlib import Path

import click

from actors.operator.verbs import cluster as cluster_verbs
from host.config import HostConfig
from kernel.atomic_file import AtomicFile

from ..output import show
from ..output.show import Answer
from ..session import FAILED, ClientSession, die
from .options import answers, pass_session


@click.group("snapshot")
def snapshot() -> None:
    """Back up the store, and restore it as a new cluster."""


@snapshot.command("save")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@answers
@pass_session
def snapshot_save(session: ClientSession, file: Path) -> Answer:
    """Write the whole store, as it is now, to FILE."""
    size = save_snapshot(session, file)
    return Answer({"file": str(file), "bytes": size}, f"{file}: {size} bytes")


def save_snapshot(session: ClientSession, file: Path) -> int:
    """Write the store to a private file; returns its size."""
    made = session.call(cluster_verbs.SNAPSHOT())
    temporary = file.with_name(file.name + ".part")
    with (
        AtomicFile(file, mode=0o600, sync=True, temporary=temporary) as out,
        show.progress("snapshot", made["bytes"]) as advance,
    ):
        for number in range(made["chunks"]):
            piece = session.call(cluster_verbs.SNAPSHOT(token=made["token"], chunk=number))["data"]
            out.write(piece)
            advance(len(piece))
    return int(made["bytes"])


@snapshot.command("restore")
@click.argument("file", type=click.Path(exists=True, path_type=Path))
@click.option("--data-dir", required=True, help="Where the new cluster's first host will keep its state.")
@click.option("--name", required=True, help="The name of that host.")
@click.option("--transport", default="127.0.0.1:7001", show_default=True, help="HOST:PORT for other hosts.")
@click.option("--client", multiple=True, help="HOST:PORT for HTTP; repeatable.")
@click.option(
    "--recovery-key",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="What `argosy secret recovery-key` printed; without it the secrets in FILE cannot be read.",
)
@click.option("--initial-advertise-peer-urls", default="", help="Restore for the executable etcd: this member's URL.")
@click.option("--initial-cluster", default="", help="With it: NAME=URL,... of all members; default: this one alone.")
@click.option("--initial-cluster-token", default="", help="With it: tells clusters apart.")
@click.option(
    "--bump-revision",
    type=click.IntRange(0, 2**48),
    default=0,
    help="Raise the revision by this much and compact the history, so that caches notice an older state.",
)
@click.option("--mark-compacted", is_flag=True, help="As for etcdutl; --bump-revision always does this.")
@click.option("--skip-hash-check", is_flag=True, help="Accept a database of etcd without a valid checksum.")
@click.option("--skip-v2-keys", is_flag=True, help="Accept a data directory of etcd, and leave out its keys of v2.")
@click.option(
    "--wal-dir", type=click.Path(path_type=Path), help="Where etcd kept the log of that data directory, if elsewhere."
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

    The cluster has one host, which others join with a token.  With the --initial options it consists of the
    executable etcd, and every member restores the same snapshot.

    etcd's revisions and history are kept.  For a snapshot of Argosy the revision jumps ahead, so that watches and
    caches of the old cluster notice.
    """
    from host.membership import HostError
    from host.restore import restore
    from host.snapshot_source import ImportOptions

    from ..etcd_flags.restoring import restore_for_etcd

    flags = {flag.replace("_", "-"): value for flag, value in initial.items() if value}
    if flags and (client or recovery_key or transport != HostConfig().transport):
        raise click.UsageError("--transport, --client and --recovery-key are for a host, --initial-* for etcd")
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


@click.command("recover")
@click.option("--data-dir", required=True, help="Of a host that survived, and is stopped.")
@click.option("--confirm", required=True, help="The name of that host, as a confirmation.")
@answers
def cluster_recover(data_dir: str, confirm: str) -> Answer:
    """Start over with one host after most voters are lost for good.

    Refused while a majority can be reached.  Writes that only the lost hosts had are gone.  The old members
    cannot return: they join again with a token and an empty directory.
    """
    from host import repair
    from host.membership import HostError

    try:
        recovered = repair.recover(Path(data_dir).absolute(), confirm)
    except HostError as error:
        die(str(error), FAILED)
    return Answer(
        asdict(recovered),
        f"{recovered.keys} keys at revision {recovered.revision} (before: {recovered.was}); "
        f"the old state is in {recovered.aside}.  Start the host, then let others join.",
    )
