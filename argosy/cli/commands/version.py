"""The command that prints the version."""

from __future__ import annotations

from importlib.util import find_spec

import click

from argosy_core.rules.version import VERSION


@click.command()
def version() -> None:
    """Print Argosy's version, and whether it is a compiled build."""
    raft = find_spec("argosy_core.store.raft")
    is_compiled = raft is not None and str(raft.origin).endswith(".so")
    click.echo(f"argosy {VERSION}{' (compiled)' if is_compiled else ''}")
