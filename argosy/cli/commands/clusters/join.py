"""Commands that print what a new machine needs to join the cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import click

from actors.operator.verbs import identity as identity_verbs
from argosy.host.config import JOINED_DATA_DIR
from argosy_core.rules.cluster.user_data import Invitation, installation, user_data

from ...output.show import Answer
from ...provision.join_tokens import (
    FILE,
    invite,
    invite_remote,
    labels_of,
    metadata_option,
    public_keys_of,
    role_option,
    ttl_option,
    tunnel_of,
    wireguard_option,
)
from ...session import USAGE, ClientSession, die
from ..options import answers, pass_session


@click.command("add")
@role_option
@ttl_option
@answers
@pass_session
def cluster_add(session: ClientSession, role: str, ttl: int) -> Answer:
    """Print the command that joins a new machine to the cluster."""
    invitation = invite(session, role, ttl, {})
    join = ",".join(invitation.members)
    command = f"argosy start --join {join} --token {invitation.token}"
    return Answer(
        {"command": command, "token": invitation.token, "join": join},
        f"On the new machine, as root (options change its name, its address and {JOINED_DATA_DIR}):",
        f"  {command}",
    )


@click.command("token")
@role_option
@ttl_option
@answers
@pass_session
def cluster_token(session: ClientSession, role: str, ttl: int) -> Answer:
    """Print a single-use join token."""
    reply = session.fetch_reply(identity_verbs.TOKEN.query(role=role, ttl_s=ttl))
    return Answer(reply.plain, reply.value.token)


@click.command("user-data")
@role_option
@ttl_option
@metadata_option
@click.option(
    "--package",
    default="",
    help="Where the machine finds Argosy's package: https://..., http://...#sha256=DIGEST, or a path; "
    "not needed if its image has Argosy.",
)
@click.option("--bootstrap", is_flag=True, help="Generate user-data for the first machine, which creates the cluster.")
@click.option("--address", default="", help="The machine's address or network interface for cluster traffic.")
@click.option("--ssh-key", "ssh_keys", multiple=True, type=FILE, help="An SSH public key to authorize; repeatable.")
@wireguard_option
@pass_session
def cluster_user_data(
    session: ClientSession,
    role: str,
    ttl: int,
    metadata: tuple[str, ...],
    package: str,
    bootstrap: bool,
    address: str,
    ssh_keys: tuple[Path, ...],
    wireguard: Path | None,
) -> None:
    """Print cloud-init user-data that joins one machine to the cluster.

    Pass it to your cloud provider when you create the machine. It contains a single-use join token.
    """
    labels = labels_of(metadata)
    tunnel = tunnel_of(wireguard)
    keys = public_keys_of(ssh_keys)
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
    invitation = Invitation((), "", role, labels) if bootstrap else invite_remote(session, role, ttl, labels)
    click.echo(user_data(replace(invitation, address=address, wireguard=tunnel), install, keys), nl=False)
