"""Commands about secrets, and about the registries that images come from."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from actors.operator.verbs import secret as secret_verbs
from argosy.control.seen import Seen
from argosy_core.rules.images import logins
from argosy_core.rules.unitfile import secrets
from kernel.util.host_port import host_of, is_loopback

from ..confirmation import count_down
from ..output import show
from ..output.show import Answer, Table
from ..session import FAILED, USAGE, ClientSession, die, warn
from ..usage.help import Group
from .options import answers, lists, pass_session
lazy from ..units.registry_login import LoginRejected, LoginUnchecked, check_login

#: Seconds that re-encrypting all secrets may take.
ROTATION_S = 130.0


@click.group(cls=Group)
def secret() -> None:
    """Manage secrets, such as passwords and keys.

    A unit refers to a secret with Secret= in [X-Argosy] or [Container]. Stored values are never displayed.
    """


@secret.command("set")
@click.argument("name")
@click.option(
    "--file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Read the secret from this file instead of standard input.",
)
@click.option("--force", is_flag=True, help="Change restic-password even if it does not open the existing backups.")
@pass_session
def secret_set(session: ClientSession, name: str, file: Path | None, force: bool = False) -> None:
    """Store a secret from standard input or a file.

    It is stored byte for byte, but restic-password is trimmed as restic trims a password file.
    Units get it at their next start.
    """
    value = file.read_bytes() if file is not None else sys.stdin.buffer.read()
    arguments = secret_verbs.SetArguments(name=name, value=value, force=force, confirms=True)
    if not session.call(secret_verbs.SET.of(arguments)):
        warn(
            f"warning: this value may differ from the deleted one with which the users of {name} were deployed, "
            "if only by a final newline. They get it at their next start or deployment; set it again to correct it"
        )


@secret.command("list")
@lists
@pass_session
def secret_list(session: ClientSession) -> Answer:
    """List the names of secrets."""
    return _names(session, "secret")


def _names(session: ClientSession, kind: str) -> Answer:
    rows = [row for row in session.call(secret_verbs.LIST()) if row["kind"] == kind]
    if kind == "registry":
        return Answer(rows, Table(rows, [("REGISTRY", "name"), ("USER", lambda row: row.get("username", ""))]))
    return Answer(rows, Table(rows, [(kind.upper(), "name")]))


@secret.command("delete")
@click.argument("name")
@click.option("--force", is_flag=True, help="Delete restic-password even if backups are set up.")
@click.option("--yes", "-y", is_flag=True, help="In a terminal, do not count down before deleting a secret in use.")
@pass_session
def secret_delete(session: ClientSession, name: str, force: bool = False, yes: bool = False) -> None:
    """Delete a secret.

    The units that need it are named first. Those that run keep their copy, but cannot start again until it is set.
    """
    users = session.fetch(secret_verbs.USERS.query(name=name))
    if users.count:
        warn(f"warning: these units need the secret {name} to start, or for their routes:")
        for unit in users.units:
            warn(show.cell(f"  {unit}"))
        if users.count > len(users.units):
            warn(f"  and {users.count - len(users.units)} more")
        if not yes and show.is_for_person():
            seen = Seen.of(secret_verbs.USERS(name=name), users)
            count_down(session, secret_verbs.DELETE.name, seen, "deleting", "nothing was deleted")
    session.call(secret_verbs.DELETE.of(secret_verbs.DeleteArguments(name=name, force=force)))
    click.echo(f"secret {name}: deleted")


@secret.command("rotate")
@answers
@pass_session
def secret_rotate(session: ClientSession) -> Answer:
    """Encrypt all secrets with a new key.

    Save a new recovery key afterwards: the old one opens neither later snapshots nor later backups of the cluster.
    """
    answer = session.call(secret_verbs.ROTATE(), max(session.timeout, ROTATION_S))
    done = f"key {answer['key']}: {answer['secrets']} secrets encrypted; now save 'argosy secret recovery-key'"
    warn("a recovery key that was saved before now does not open later snapshots or backups of the cluster")
    if not answer["unreadable"]:
        return Answer(answer, done)
    lost = f"the keys of these secrets are lost; set them again: {', '.join(answer['unreadable'])}"
    return Answer(answer, done, error=lost, status=FAILED)


@secret.command("recovery-key")
@pass_session
def secret_recovery_key(session: ClientSession) -> None:
    """Print the recovery key, which opens the cluster's backups and the secrets in its snapshots.

    Pass it to `cluster rebuild` or `cluster snapshot restore`. Store it separately from your backups and snapshots.
    """
    click.echo(session.call(secret_verbs.RECOVERY_KEY()), nl=False)


@secret.command("recover")
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@pass_session
def secret_recover(session: ClientSession, file: Path) -> None:
    """Use a recovery key to make the cluster's secrets readable again."""
    session.call(secret_verbs.RECOVER(keys=file.read_text(errors="replace")))


@click.group(cls=Group)
def registry() -> None:
    """Manage logins to container registries."""


@registry.command("login")
@click.argument("host")
@click.option("--username", "-u", required=True)
@click.option("--password-stdin", is_flag=True, help="Read the password, or a multi-line key, from standard input.")
@click.option("--no-check", is_flag=True, help="Store the login without verifying it with the registry.")
@pass_session
def registry_login(
    session: ClientSession, host: str, username: str, password_stdin: bool, no_check: bool = False
) -> None:
    """Check a login with the registry, and store it for all machines.

    HOST is the registry; images without one come from docker.io.  With HOST/PATH, the login is used only for the images
    below that path, so that each project can have its own token.  A login that the registry rejects is not
    stored; if the registry cannot be reached from here, the login is stored with a warning.
    """
    try:
        server = logins.split(host)[0]
    except ValueError as error:
        die(str(error), USAGE)
    password = _password(password_stdin)
    outcome = "stored"
    try:
        if not no_check:
            if is_loopback(host_of(server)) and not _is_local(session):
                raise LoginUnchecked("it is a loopback address of the cluster's machines, not of this one")
            check_login(server, username, password)
            outcome = "checked and stored"
    except LoginRejected as error:
        die(
            f"{host} rejects the login of {username} ({error}); nothing was stored. --no-check stores it anyway", FAILED
        )
    except LoginUnchecked as error:
        warn(f"warning: the login was not checked with {host}: {error}")
    before = [row.get("username") for row in session.call(secret_verbs.LIST()) if row["name"] == host]
    session.call(secret_verbs.SET(registry=host, username=username, password=password))
    for replaced in (one for one in before if one and one != username):
        warn(f"it replaces the login of {replaced}; to keep both, log in to a path for each, as in {server}/team")
    click.echo(f"{host}: login {outcome}")


def _is_local(session: ClientSession) -> bool:
    """Whether all endpoints of the session are on this machine."""
    session.client()  # finds the endpoints, and does not connect
    return all(endpoint.startswith("unix://") or is_loopback(host_of(endpoint)) for endpoint in session.endpoints)


def _password(from_stdin: bool) -> str:
    """All of standard input without the line breaks at its end, or what is typed at a prompt."""
    if not from_stdin:
        if not sys.stdin.isatty():
            die("give the password with --password-stdin", USAGE)
        return str(click.prompt("Password", hide_input=True))
    data = sys.stdin.buffer.read(secrets.SECRET_BYTES_MAX + 1)
    if len(data) > secrets.SECRET_BYTES_MAX:
        die(f"--password-stdin: secret_bytes_max: a password has at most {secrets.SECRET_BYTES_MAX} bytes", USAGE)
    try:
        password = data.decode().rstrip("\r\n")
    except UnicodeDecodeError:
        die("--password-stdin: the password is not text in UTF-8", USAGE)
    if not password:
        die("--password-stdin: standard input is empty", USAGE)
    return password


@registry.command("list")
@lists
@pass_session
def registry_list(session: ClientSession) -> Answer:
    """List the registries with a login."""
    return _names(session, "registry")


@registry.command("logout")
@click.argument("host")
@pass_session
def registry_logout(session: ClientSession, host: str) -> None:
    """Delete the cluster's stored credentials for a registry."""
    session.call(secret_verbs.DELETE(registry=host))
    click.echo(f"{host}: login deleted")
