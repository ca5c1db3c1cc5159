"""Commands for disaster recovery: snapshots of the store, and a restart from one surviving host."""

from __future__ import annotations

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
    return Answer({"file": str(file), "bytes": made["bytes"]}, f"{file}: {made['bytes']} bytes")


@snapshot.command("restore")
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option("--data-dir", required=True, help="Where the new cluster's first host will keep its state.")
@click.option("--name", required=True, help="The name of that host.")
@click.option("--transport", default="127.0.0.1:7001", show_default=True, help="HOST:PORT for other hosts.")
@click.option("--client", multiple=True, help="HOST:PORT for HTTP; repeatable.")
@click.option(
    "--recovery-key",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="What `argosy secret recovery-key` printed; without it the secrets in FILE cannot be read.",
)
@answers
def snapshot_restore(
    file: Path, data_dir: str, name: str, transport: str, client: tuple[str, ...], recovery_key: Path | None
) -> Answer:
    """Create a new cluster of one host from FILE.

    Other hosts join it with a token.  The revision jumps ahead, so that watches and caches of the old
    cluster notice.
    """
    from host import repair
    from host.membership import HostError

    config = HostConfig(name=name, data_dir=data_dir, transport=transport, client=list(client))
    try:
        restored = repair.restore(file, config, recovery_key)
    except HostError as error:
        die(str(error), FAILED)
    addresses = "".join(f" --client {address}" for address in client)
    lines = [
        f"{data_dir}: {restored.keys} keys at revision {restored.revision}; start it with",
        f"  argosy start --data-dir {data_dir} --name {name} --transport {transport}{addresses}",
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
