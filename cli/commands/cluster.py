"""Commands about the cluster: its members, its history, its backups."""

from __future__ import annotations

from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import click

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import identity as identity_verbs
from fleet.cluster.user_data import Invitation, installation, user_data
from host.config import JOINED_DATA_DIR, HostConfig
from kernel.atomic_file import AtomicFile

from ..output import show
from ..output.show import Answer, Table
from ..provision.join_tokens import (
    FILE,
    invite,
    invite_from_afar,
    labels_of,
    metadata_option,
    public_keys_of,
    role_option,
    ttl_option,
    tunnel_of,
    wireguard_option,
)
from ..session import FAILED, USAGE, Session, die
from .machine import machine_remove
from .options import answers, lists, pass_session

#: Machines with another system that the status names.
DRIFT_SHOWN = 10
_MEMBER_COLUMNS: show.Columns = [
    ("MEMBER", "name"),
    ("ID", show.short("id")),
    ("ADDRESS", "address"),
    ("ROLE", "role"),
    ("STATE", lambda row: "cannot-write" if _only_answers(row) else row["state"]),
    ("CERTIFICATE ENDS", lambda row: show.day(row["certificate_end"])),
]
_MOVE_COLUMNS = [("UNIT", "unit"), ("FROM", "from"), ("TO", "to")]


@click.group()
def cluster() -> None:
    """Add hosts, back the cluster up, and see how it is."""


def _only_answers(member: dict[str, Any]) -> bool:
    """Whether a member cannot write, though it is not known to be unreachable."""
    return bool(member.get("cannot_write")) and member["state"] != "unreachable"


def quorum(status: dict[str, Any]) -> str:
    """How many more voters may be lost."""
    margin = status["quorum_margin"]
    if margin >= 0:
        return f"tolerates {margin} more"
    return "NO QUORUM THAT CAN WRITE" if any(map(_only_answers, status.get("members", ()))) else "NO QUORUM"


@cluster.command("status")
@lists
@pass_session
def cluster_status(session: Session) -> Answer:
    """Show the members, the leader, how many may fail, and problems."""
    status = session.call(cluster_verbs.STATUS())
    head = (
        f"cluster {status['name'][:8]}  leader {status['leader'] or '-'}  term {status['term']}  "
        f"commit {status['commit_index']}  revision {status['revision']}  {quorum(status)}"
    )
    parts: list[str | Table] = [head, Table(status["members"], _MEMBER_COLUMNS)]
    if status.get("authority_end"):  # an older host may leave it out
        parts.append(f"the cluster's authority ends {show.day(status['authority_end'])}; its successor is ready before")
    parts += show.problems([(row["machine"], row["text"]) for row in status.get("problems", ())])
    differing = status.get("drift", [])
    parts += [show.cell(f"machine {row['machine']} {row['reason']}") for row in differing[:DRIFT_SHOWN]]
    if len(differing) > DRIFT_SHOWN:
        parts.append(f"{len(differing) - DRIFT_SHOWN} more machines differ; --json lists all")
    return Answer(status, *parts)


# -- members --------------------------------------------------------------------------------------


@cluster.command("add")
@role_option
@ttl_option
@answers
@pass_session
def cluster_add(session: Session, role: str, ttl: int) -> Answer:
    """Print the command that lets a new machine join."""
    invitation = invite(session, role, ttl, {})
    join = ",".join(invitation.members)
    command = f"argosy start --join {join} --token {invitation.token}"
    return Answer(
        {"command": command, "token": invitation.token, "join": join},
        f"On the new machine, as root (options change its name, its address and {JOINED_DATA_DIR}):",
        f"  {command}",
    )


@cluster.command("token")
@role_option
@ttl_option
@answers
@pass_session
def cluster_token(session: Session, role: str, ttl: int) -> Answer:
    """Print a token with which one host may join."""
    answer = session.call(identity_verbs.TOKEN(role=role, ttl_s=ttl))
    return Answer(answer, answer["token"])


@cluster.command("user-data")
@role_option
@ttl_option
@metadata_option
@click.option(
    "--package",
    default="",
    help="Where the machine finds Argosy's package: https://..., http://...#sha256=DIGEST, or a path; "
    "not needed if its image has Argosy.",
)
@click.option("--bootstrap", is_flag=True, help="For the first machine, which creates the cluster.")
@click.option("--address", default="", help="The machine's address or network interface for other hosts.")
@click.option("--ssh-key", "ssh_keys", multiple=True, type=FILE, help="A public key that may log in; repeatable.")
@wireguard_option
@pass_session
def cluster_user_data(
    session: Session,
    role: str,
    ttl: int,
    metadata: tuple[str, ...],
    package: str,
    bootstrap: bool,
    address: str,
    ssh_keys: tuple[Path, ...],
    wireguard: Path | None,
) -> None:
    """Print cloud-init user-data with which one machine joins by itself.

    Give it to the cloud when you create the machine.  It contains a token that admits one machine.
    """
    labels, tunnel, keys = labels_of(metadata), tunnel_of(wireguard), public_keys_of(ssh_keys)
    if address and tunnel:
        die("--address and --wireguard exclude each other: the tunnel has the address", USAGE)
    if address.count(":") == 1:
        die(f"--address {address}: an address or an interface, without a port", USAGE)
    if bootstrap and (role != "voter" or not (address or tunnel)):
        die("--bootstrap: the first machine is a voter, and needs --address or --wireguard", USAGE)
    try:
        install = installation(package)
    except ValueError as error:
        die(f"--package: {error}", USAGE)
    invitation = Invitation((), "", role, labels) if bootstrap else invite_from_afar(session, role, ttl, labels)
    click.echo(user_data(replace(invitation, address=address, wireguard=tunnel), install, keys), nl=False)


@cluster.command("remove")
@click.argument("name")
@click.pass_context
def cluster_remove(context: click.Context, name: str) -> None:
    """Remove a lost machine for good, like `machine remove`."""
    context.invoke(machine_remove, name=name)


@cluster.command("voters")
@click.argument("size", type=int, required=False)
@answers
@pass_session
def cluster_voters(session: Session, size: int | None) -> Answer:
    """Show which machines vote, or set how many do.

    SIZE is 1, 3, 5, 7 or 9.  Machines beyond it stand by, and replace voters that are lost.
    """
    answer = session.call(cluster_verbs.VOTERS(size=size))
    return Answer(
        answer,
        f"at most {answer['size']} vote: {', '.join(answer['voters'])}",
        f"stand by: {', '.join(answer['standby']) or 'none'}",
    )


@cluster.command("move-store")
@click.argument("store", type=click.Choice(["etcd", "built-in"]))
@answers
@pass_session
def cluster_move_store(session: Session, store: str) -> Answer:
    """Let etcd keep the log and vote, or the hosts themselves.  Units go on meanwhile.

    Every host must know the etcd before (argosy start --store).
    """
    answer = session.call(cluster_verbs.MOVE_STORE(to=store), 90.0)
    return Answer(answer, f"the log is kept by {'etcd' if store == 'etcd' else 'the hosts themselves'}")


@cluster.command("rebalance")
@click.option("--apply", "apply_", is_flag=True, help="Make these moves; without it they are only shown.")
@click.option("--per-minute", default=6, show_default=True, type=click.IntRange(1, 600), help="Moves a minute.")
@answers
@pass_session
def cluster_rebalance(session: Session, apply_: bool, per_minute: int) -> Answer:
    """Show which units would move to even out machines, or move them."""
    answer = session.call(cluster_verbs.REBALANCE(apply=apply_, per_minute=per_minute))
    if not answer["moves"]:
        return Answer([], "the machines are even: nothing would move")
    result = f"moving, {per_minute} a minute" if answer["applied"] else "nothing was moved; --apply does it"
    return Answer(answer["moves"], Table(answer["moves"], _MOVE_COLUMNS), result)


@cluster.command("history")
@click.option("--revisions", type=click.IntRange(1_000, 1_000_000), help="Keep at most so many revisions.")
@click.option("--age", type=click.IntRange(60), help="Keep none that is older than so many seconds.")
@answers
@pass_session
def cluster_history(session: Session, revisions: int | None, age: int | None) -> Answer:
    """Show or set how many old revisions of keys are kept.

    Watches and reads may begin at any of them.
    """
    answer = session.call(cluster_verbs.HISTORY(revisions=revisions or 0, age_s=age or 0))
    return Answer(
        answer,
        f"{answer['kept']} revisions kept, of at most {answer['revisions']} and none older than "
        f"{answer['age_s']} s; compacted up to {answer['compacted']}",
    )


# -- backups ----------------------------------------------------------------------------------------


@cluster.group("snapshot")
def snapshot() -> None:
    """Back up the store, and restore it as a new cluster."""


@snapshot.command("save")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@answers
@pass_session
def snapshot_save(session: Session, file: Path) -> Answer:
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
    """Found a new cluster of one host from FILE.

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


@cluster.command("recover")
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
        f"the old state lies in {recovered.aside}.  Start the host, then let others join.",
    )
