"""Commands about secrets, and about the registries that images come from."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from .options import answers, lists, pass_session
from .session import FAILED, USAGE, Session, die
from .show import Answer, Table

#: Seconds that encrypting all secrets anew may take.
ROTATION_S = 130.0


@click.group()
def secret() -> None:
    """Give units passwords and keys.

    A unit names them with Secret= in [X-Argosy] or [Container].  They are never shown again.
    """


@secret.command("set")
@click.argument("name")
@click.option("--file", type=click.Path(exists=True, dir_okay=False, path_type=Path), help="Instead of standard input.")
@pass_session
def secret_set(session: Session, name: str, file: Path | None) -> None:
    """Store a secret from standard input or a file.

    It is stored byte for byte.  Units get it at their next start.
    """
    value = file.read_bytes() if file is not None else sys.stdin.buffer.read()
    session.ask("secret.set", name=name, value=value)


@secret.command("list")
@lists
@pass_session
def secret_list(session: Session) -> Answer:
    """List the names of secrets."""
    return _names(session, "secret")


def _names(session: Session, kind: str) -> Answer:
    rows = [row for row in session.ask("secret.list") if row["kind"] == kind]
    return Answer(rows, Table(rows, [(kind.upper(), "name")]))


@secret.command("delete")
@click.argument("name")
@pass_session
def secret_delete(session: Session, name: str) -> None:
    """Delete a secret; units that run keep what they were given."""
    session.ask("secret.delete", name=name)
    click.echo(f"secret {name}: deleted")


@secret.command("rotate")
@answers
@pass_session
def secret_rotate(session: Session) -> Answer:
    """Encrypt all secrets with a new key.

    Save a new recovery key afterwards.
    """
    answer = session.ask("secret.rotate", max(session.timeout, ROTATION_S))
    done = f"key {answer['key']}: {answer['secrets']} secrets encrypted; now save 'argosy secret recovery-key'"
    if not answer["unreadable"]:
        return Answer(answer, done)
    lost = f"the keys of these secrets are lost; set them anew: {', '.join(answer['unreadable'])}"
    return Answer(answer, done, error=lost, status=FAILED)


@secret.command("recovery-key")
@pass_session
def secret_recovery_key(session: Session) -> None:
    """Print the key that reads the secrets of a snapshot.

    `cluster snapshot restore --recovery-key` takes it.  Keep it apart from snapshots.
    """
    click.echo(session.ask("secret.recovery-key"), nl=False)


@secret.command("recover")
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@pass_session
def secret_recover(session: Session, file: Path) -> None:
    """Let a cluster read its secrets again with a recovery key."""
    session.ask("secret.recover", keys=file.read_text(errors="replace"))


@click.group()
def registry() -> None:
    """Log in to registries of container images."""


@registry.command("login")
@click.argument("host")
@click.option("--username", "-u", required=True)
@click.option("--password-stdin", is_flag=True, help="Read the password from standard input.")
@pass_session
def registry_login(session: Session, host: str, username: str, password_stdin: bool) -> None:
    """Store a login for all machines.

    HOST is the registry; images without one come from docker.io.
    """
    if not password_stdin and not sys.stdin.isatty():
        die("give the password with --password-stdin", USAGE)
    password = sys.stdin.readline().rstrip("\n") if password_stdin else click.prompt("Password", hide_input=True)
    session.ask("secret.set", registry=host, username=username, password=password)


@registry.command("list")
@lists
@pass_session
def registry_list(session: Session) -> Answer:
    """List the registries with a login."""
    return _names(session, "registry")


@registry.command("logout")
@click.argument("host")
@pass_session
def registry_logout(session: Session, host: str) -> None:
    """Delete a login."""
    session.ask("secret.delete", registry=host)
    click.echo(f"{host}: login deleted")
