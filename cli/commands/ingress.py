"""Commands about the ingress."""

from __future__ import annotations

from pathlib import Path

import click

from actors.operator.verbs import ingress as ingress_verbs
from fleet.ingress.settings import AUTHORITY_CHARS_MAX
from kernel.text_file import read_text

from ..output.show import PROBLEMS_SHOWN, Answer, Table
from ..session import FAILED, USAGE, ClientSession, die
from .options import answers, lists, pass_session

_ROUTE_COLUMNS = [
    ("ROUTE", "route"),
    ("SERVICE", "service"),
    ("TLS", "tls"),
    ("INSTANCES", "instances"),
    ("STATE", "state"),
]


@click.group()
def ingress() -> None:
    """Serve units over HTTP and HTTPS.

    A unit asks for the requests of a host name with Route= in [X-Argosy].
    """


@ingress.command("enable")
@click.option(
    "--acme",
    metavar="URL",
    help="Order certificates from this ACME directory, and accept its terms of service; '' ends that.",
)
@click.option("--acme-email", metavar="ADDRESS", help="The contact of the ACME account.")
@click.option(
    "--acme-authority",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Check the ACME server's own certificate against this PEM file, instead of the system's authorities.",
)
@click.option(
    "--machine-metadata",
    metavar="KEY=VALUE",
    multiple=True,
    help="Run HAProxy only on machines with this metadata; repeatable.",
)
@click.option("--all-machines", is_flag=True, help="Run it on all machines again.")
@answers
@pass_session
def ingress_enable(
    session: ClientSession,
    acme: str | None,
    acme_email: str | None,
    acme_authority: Path | None,
    machine_metadata: tuple[str, ...],
    all_machines: bool,
) -> Answer:
    """Run HAProxy on the machines, and wait until it serves.

    Run it again to change settings; those that are not given keep their values.
    """
    if all_machines and machine_metadata:
        die("--all-machines and --machine-metadata exclude each other", USAGE)
    try:
        authority = read_text(str(acme_authority), AUTHORITY_CHARS_MAX) if acme_authority is not None else None
    except ValueError as error:
        die(f"--acme-authority {acme_authority}: {error}", USAGE)
    if authority == "":
        die(f"--acme-authority {acme_authority}: the file is empty", USAGE)
    command = ingress_verbs.ENABLE(
        within=session.timeout,
        machine_metadata=list(machine_metadata) if machine_metadata or all_machines else None,
        acme=acme,
        acme_email=acme_email,
        acme_authority=authority,
    )
    rows = session.call(command, session.timeout + 5)
    table = Table(rows, [("MACHINE", "machine"), ("HAPROXY", "state")])
    if problems := [f"{row['machine']}: {row['problem']}" for row in rows if row["problem"]]:
        lines = [*problems[:PROBLEMS_SHOWN], "the ingress stays enabled, and starts there as soon as it can"]
        return Answer(rows, table, warnings=lines, status=FAILED)
    return Answer(rows, table, hint="give a unit 'Route=HOST' in [X-Argosy]; 'argosy ingress list' shows the routes")


@ingress.command("disable")
@pass_session
def ingress_disable(session: ClientSession) -> None:
    """Stop HAProxy on all machines, and forget the settings.

    Units keep their routes, and the cluster keeps its certificates.
    """
    was_enabled = session.call(ingress_verbs.DISABLE(within=session.timeout), session.timeout + 5)
    click.echo("ingress: disabled" if was_enabled else "ingress: not enabled")


@ingress.command("list")
@lists
@pass_session
def ingress_list(session: ClientSession) -> Answer:
    """List the routes, and the instances that get their requests."""
    answer = session.call(ingress_verbs.LIST())
    routes, machines = answer["routes"], answer["machines"]
    problems = [f"{row['machine']}: {row['problem']}" for row in machines if row["problem"]]
    problems += [f"{row['route']}: {problem}" for row in routes for problem in row["problems"]]
    serving = [row["machine"] for row in machines if row["state"] == "serving"]
    shown = ", ".join(serving) if len(serving) <= PROBLEMS_SHOWN else f"{len(serving)} machines"
    hint = (
        f"HAProxy serves on {shown or 'no machine'}" if answer["enabled"] else "'argosy ingress enable' serves routes"
    )
    return Answer(routes, Table(routes, _ROUTE_COLUMNS), warnings=problems[:PROBLEMS_SHOWN], hint=hint)
