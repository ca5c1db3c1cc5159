"""What `cluster add`, `cluster user-data` and `machine add` share: a token for one machine, and its options."""

from __future__ import annotations

import re
from pathlib import Path

import click

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import identity as identity_verbs
from argosy.host.config import parse_metadata
from argosy_core.rules.cluster.user_data import Invitation
from kernel.util.host_port import host_of, is_loopback

from ..session import FAILED, USAGE, ClientSession, die
from ..usage.durations import Duration

role_option = click.option("--role", default="voter", type=click.Choice(["voter", "agent"]), show_default=True)
ttl_option = click.option(
    "--ttl", default=3600, show_default=True, type=Duration(is_whole=True), help="How long the token is valid."
)
metadata_option = click.option(
    "--metadata", multiple=True, help="KEY=VALUE, a label that units choose machines by; repeatable."
)
FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
wireguard_option = click.option(
    "--wireguard",
    type=FILE,
    help="The machine's configuration for wg-quick: it reaches the cluster through this tunnel.",
)


def tunnel_of(path: Path | None) -> str:
    """The configuration that ``--wireguard`` names; empty without that option."""
    if path is None:
        return ""
    text = path.read_text(errors="replace")
    if not re.search(r"(?im)^\s*Address\s*=[^#\n]*\d+\.\d+\.\d+\.\d+", text):
        die(f"--wireguard {path}: not a configuration for wg-quick with an IPv4 Address in [Interface]", USAGE)
    return text


def public_keys_of(paths: tuple[Path, ...]) -> list[str]:
    """The keys in the files that ``--ssh-key`` names."""
    keys = []
    for path in paths:
        found = [line for line in path.read_text(errors="replace").splitlines() if line and not line.startswith("#")]
        if not found or not all(line.startswith(("ssh-", "ecdsa-", "sk-")) for line in found):
            die(f"--ssh-key {path}: not a file of public keys, such as ~/.ssh/id_ed25519.pub", USAGE)
        keys += found
    return keys


def labels_of(pairs: tuple[str, ...]) -> dict[str, str]:
    """The table that ``--metadata`` gives."""
    problems: list[str] = []
    labels = parse_metadata(pairs, problems)
    if problems:
        die("\n".join(problems), USAGE)
    return labels


def invite(session: ClientSession, role: str, ttl: int, metadata: dict[str, str]) -> Invitation:
    """Ask the cluster for a token, and for the voters that can admit its bearer."""
    token = session.fetch(identity_verbs.TOKEN.query(role=role, ttl_s=ttl)).token
    members = session.fetch(cluster_verbs.STATUS.query()).members
    voters = tuple(member.address for member in members if member.role != "learner")
    return Invitation(voters, token, role, metadata)


def invite_remote(session: ClientSession, role: str, ttl: int, metadata: dict[str, str]) -> Invitation:
    """Like :func:`invite`, for another machine, which must be able to reach the voters."""
    invitation = invite(session, role, ttl, metadata)
    if all(is_loopback(host_of(address)) for address in invitation.members):
        die(f"no other machine can reach the cluster at {', '.join(invitation.members)}: see --transport", FAILED)
    return invitation
