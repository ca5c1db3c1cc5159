"""Tells which cluster a project goes to, and keeps it from going to another than it names."""

from __future__ import annotations

import click

from actors.operator.verbs import cluster as cluster_verbs
from argosy_core.rules.cluster.name import ANY_CLUSTER

from ..output import show
from ..session import USAGE, ClientSession, die


def read_name(session: ClientSession) -> str:
    """Return the cluster's name, which is empty if it has none."""
    return session.fetch(cluster_verbs.NAME.query()).name


def confirm(session: ClientSession, of_project: str, of_option: str | None, as_json: bool) -> None:
    """Print the cluster's name, or exit if it is not the intended one."""
    if name := require_intended(session, of_project, of_option):
        click.echo(show.cell(f"cluster: {name}"), err=as_json)


def require_intended(session: ClientSession, of_project: str, of_option: str | None) -> str:
    """Return the cluster's name, or exit if ``--cluster`` names another. Without that option, the project decides."""
    if of_option == "":
        die("--cluster needs the name of a cluster, but it is empty", USAGE)
    name = read_name(session)
    wanted = of_option or of_project
    if wanted not in ("", ANY_CLUSTER, name):
        source = "--cluster names" if of_option else "the project is for"
        found = f"this is {name}" if name else "this one has no name ('argosy cluster name' sets it)"
        remedy = f"choose another with --context, or deploy here with '--cluster {name or ANY_CLUSTER}'"
        die(show.cell(f"{source} the cluster {wanted[:80]}, but {found}; {remedy}"), USAGE)
    return name
