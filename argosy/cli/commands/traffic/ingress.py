"""Commands about the ingress."""

from __future__ import annotations

from pathlib import Path
from typing import BinaryIO

import click

from actors.operator.verbs.traffic import ingress as ingress_verbs
from argosy_core.rules.steering.records import COMMAND_S, Provider

from ...confirmation import count_down
from ...doctor import entrances
from ...output import show
from ...output.show import PROBLEMS_SHOWN, Answer, Columns, Table, stamp
from ...session import FAILED, USAGE, ClientSession, die, warn
from ...usage.durations import Duration
from ...usage.help import Group
from .. import complete
from ..options import answers, lists, pass_session
from ..site_outages import warn_of_outages
from . import paged_lists
from .acme_options import acme_options, read_authority, terms_of
from .ingress_machines import SELECTOR, label_machines, unlabel_machines
from .ingress_steering import ingress_confirm, ingress_dns, ingress_test, read_credentials

_ROUTE_COLUMNS = [
    ("ROUTE", "route"),
    ("SERVICE", "service"),
    ("TLS", "tls"),
    ("INSTANCES", "instances"),
    ("STATE", "state"),
]
_OPTION_COLUMNS: Columns = [("OPTIONS", lambda row: ",".join(row["options"]))]
_REQUEST_COLUMNS: Columns = [
    ("TIME", lambda row: stamp(row["time"])),
    ("MACHINE", "machine"),
    ("CLIENT", "client"),
    ("STATUS", "status"),
    ("MS", lambda row: round(row["seconds"] * 1000)),
    ("REQUEST", lambda row: f"{row['method']} {row['host']}{row['path']}".strip()),
    ("REASON", "reason"),
]


@click.group(cls=Group)
def ingress() -> None:
    """Route HTTP and HTTPS requests to services.

    The ingress is the cluster's reverse proxy. A unit receives the requests for a host name by setting Route= in
    [X-Argosy].
    """


for _command in (ingress_confirm, ingress_dns, ingress_test):
    ingress.add_command(_command)


@ingress.command("enable")
@acme_options
@click.option("--acme-eab-id", metavar="ID", help="The key id of an external account binding; '' for none.")
@click.option(
    "--acme-eab-secret", metavar="NAME", help="The secret that holds the HMAC key of the external account binding."
)
@click.option(
    "--acme-dns",
    metavar="PROVIDER",
    help="The lego DNS provider for DNS-01 challenges, which wildcard certificates need; '' for none.",
)
@click.option(
    "--acme-dns-secret",
    metavar="NAME",
    help="The secret that holds the DNS provider's environment variables, as NAME=VALUE lines.",
)
@click.option(
    "--acme-dns-resolver",
    metavar="HOST:PORT",
    help="Make lego query only this resolver, without waiting for the authoritative name servers.",
)
@click.option(
    "--machine",
    "machines",
    metavar="NAME",
    multiple=True,
    shell_complete=complete.machines,
    help=f"Run HAProxy only on these machines, which get the metadata {SELECTOR}; repeatable.",
)
@click.option(
    "--machine-metadata",
    metavar="KEY=VALUE",
    multiple=True,
    help="Run HAProxy only on machines with this metadata; repeatable.",
)
@click.option("--all-machines", is_flag=True, help="Run HAProxy on all machines again.")
@click.option(
    "--trusted-proxy",
    metavar="CIDR",
    multiple=True,
    help="Trust X-Forwarded-For and X-Forwarded-Proto from these addresses; repeatable, '' for none.",
)
@click.option(
    "--proxy-protocol",
    metavar="CIDR",
    multiple=True,
    help="Require and trust the PROXY protocol from these addresses; repeatable, '' for none.",
)
@click.option(
    "--stop-notice",
    type=Duration(is_whole=True),
    help="How long /.well-known/argosy/ready fails before a planned stop, so that load balancers can react; "
    "initially 30.",
)
@click.option(
    "--floating-address",
    metavar="ADDRESS",
    multiple=True,
    help="An IP address to keep on one healthy ingress: an unused one, or a floating IP of your provider; "
    "repeatable, '' for none.",
)
@click.option(
    "--floating-command",
    metavar="COMMAND",
    help="A shell command that an ingress runs as root when it takes over, to move an address or a DNS record; "
    "'' for none.",
)
@click.option(
    "--floating-secret", metavar="NAME", help="A secret that --floating-command can read from $CREDENTIALS_DIRECTORY."
)
@click.option(
    "--floating-provider",
    type=click.Choice([*(provider.value for provider in Provider), "vrrp"]),
    help="Let the cluster choose the holder, and move the address with this cloud's API or with --floating-command. "
    "Initially vrrp: the machines elect the holder among themselves, which most clouds block.",
)
@click.option(
    "--floating-token-file",
    type=click.File("rb"),
    metavar="FILE",
    help="A file with the cloud's API token; - for standard input.",
)
@click.option("--floating-endpoint", metavar="URL", help="The URL of the cloud's API, if it is not the public one.")
@click.option(
    "--floating-take-over", is_flag=True, help="Take the address once, even from a server outside this cluster."
)
@click.option(
    "--floating-timeout",
    type=Duration(is_whole=True),
    help=f"The time limit of --floating-command with --floating-provider command; initially {COMMAND_S}.",
)
@answers
@pass_session
def ingress_enable(
    session: ClientSession,
    acme: str | None,
    acme_email: str | None,
    acme_authority: Path | None,
    machine_metadata: tuple[str, ...],
    all_machines: bool,
    trusted_proxy: tuple[str, ...] = (),
    proxy_protocol: tuple[str, ...] = (),
    stop_notice: int | None = None,
    floating_address: tuple[str, ...] = (),
    floating_command: str | None = None,
    floating_secret: str | None = None,
    acme_eab_id: str | None = None,
    acme_eab_secret: str | None = None,
    acme_dns: str | None = None,
    acme_dns_secret: str | None = None,
    acme_dns_resolver: str | None = None,
    floating_provider: str | None = None,
    floating_token_file: BinaryIO | None = None,
    floating_endpoint: str | None = None,
    floating_take_over: bool = False,
    floating_timeout: int | None = None,
    machines: tuple[str, ...] = (),
) -> Answer:
    """Start HAProxy on the machines, and wait until it is ready.

    Run the command again to change settings. Omitted settings keep their values.
    """
    if all_machines and machine_metadata:
        die("--all-machines and --machine-metadata exclude each other", USAGE)
    if machines and (all_machines or machine_metadata):
        die("--machine excludes --all-machines and --machine-metadata", USAGE)
    if machines:
        machine_metadata = (SELECTOR,)
    provider_options = floating_provider, floating_token_file, floating_endpoint, floating_timeout
    has_provider = floating_take_over or any(option is not None for option in provider_options)
    within = session.timeout + ((floating_timeout or COMMAND_S) if has_provider else 0)
    command = ingress_verbs.ENABLE(
        within=within,
        machine_metadata=list(machine_metadata) if machine_metadata or all_machines else None,
        acme=acme,
        acme_email=acme_email,
        acme_authority=read_authority(acme_authority),
        trusted_proxies=list(trusted_proxy) or None,
        proxy_protocol=list(proxy_protocol) or None,
        stop_notice_s=stop_notice,
        floating_addresses=list(floating_address) or None,
        floating_command=floating_command,
        floating_secret=floating_secret,
        acme_eab_id=acme_eab_id,
        acme_eab_secret=acme_eab_secret,
        acme_dns=acme_dns,
        acme_dns_secret=acme_dns_secret,
        acme_dns_resolver=acme_dns_resolver,
        floating_provider=floating_provider,
        floating_token=read_credentials(floating_token_file) if floating_token_file is not None else None,
        floating_endpoint=floating_endpoint,
        floating_take_over=floating_take_over or None,
        floating_timeout_s=floating_timeout,
    )
    former = label_machines(session, machines) if machines else []
    rows = session.call(command, within + 5)
    if former and any(row["state"] == "serving" and row["machine"] not in former for row in rows):
        unlabel_machines(session, former)  # only now, so that an ingress serves throughout
        rows = [row for row in rows if row["machine"] not in former]
    elif former:
        warn(f"the ingress stays on {', '.join(former)}; run this command again when the new machines can serve")
    if acme:
        warn(terms_of(acme))
    floating = [("FLOATING ADDRESS", "floating")] if any(row.get("floating") for row in rows) else []
    table = Table(rows, [("MACHINE", "machine"), ("HAPROXY", "state"), *floating])
    if problems := [f"{row['machine']}: {row['problem']}" for row in rows if row["problem"]]:
        lines = [*problems[:PROBLEMS_SHOWN], "the ingress stays enabled, and starts there as soon as it can"]
        return Answer(rows, table, warnings=lines, status=FAILED)
    return Answer(rows, table, hint="give a unit 'Route=HOST' in [X-Argosy]; 'argosy ingress list' shows the routes")


@ingress.command("disable")
@click.option("--yes", "-y", is_flag=True, help="In a terminal, do not count down before taking sites down.")
@pass_session
def ingress_disable(session: ClientSession, yes: bool = False) -> None:
    """Stop HAProxy on all machines, and delete the ingress settings.

    The sites that go down are named first. Units keep their routes, and the cluster keeps its certificates.
    """
    seen = warn_of_outages(session, all_sites=True)
    if seen and not yes and show.is_for_person():
        count_down(session, ingress_verbs.DISABLE.name, seen, "disabling", "the ingress is still enabled")
    was_enabled = session.call(ingress_verbs.DISABLE(within=session.timeout), session.timeout + 5)
    click.echo("ingress: disabled" if was_enabled else "ingress: not enabled")


@ingress.command("logs")
@click.option("--route", default="", metavar="HOST[/PATH]", help="Filter by route or host name.")
@click.option("--status", default="", help="Filter by HTTP status, like 404 or 5xx; 0 means no response.")
@click.option(
    "--machine", default="", help="Filter by the machine that received the request.", shell_complete=complete.machines
)
@click.option("--lines", "-n", default=100, show_default=True, help="The number of recent requests to show.")
@lists
@pass_session
def ingress_logs(session: ClientSession, route: str, status: str, machine: str, lines: int) -> Answer:
    """Show the access log, with the reason for each error that the ingress generated.

    Query strings, cookies and passwords are not logged.
    """
    answer = session.call(ingress_verbs.LOGS(route=route, status=status, machine=machine, lines=lines))
    rows = answer["requests"]
    return Answer(rows, Table(rows, _REQUEST_COLUMNS), warnings=answer["problems"][:PROBLEMS_SHOWN])


@ingress.command("list")
@lists
@pass_session
def ingress_list(session: ClientSession) -> Answer:
    """List the routes, and the instances that get their requests."""
    answer = paged_lists.routes(session)
    routes = answer["routes"]
    machines = answer["machines"]
    problems = [f"{row['machine']}: {row['problem']}" for row in machines if row["problem"]]
    problems += [f"{row['route']}: {problem}" for row in routes for problem in row["problems"]]
    serving = [row["machine"] for row in machines if row["state"] == "serving"]
    problems += entrances.warnings(session) if serving else []
    shown = ", ".join(serving) if len(serving) <= PROBLEMS_SHOWN else f"{len(serving)} machines"
    hint = (
        f"HAProxy serves on {shown or 'no machine'}" if answer["enabled"] else "'argosy ingress enable' serves routes"
    )
    if holders := [row["machine"] for row in machines if row.get("floating") == "holding"]:
        hint += f"; the floating address is on {', '.join(holders)}"
    columns = [*_ROUTE_COLUMNS, *(_OPTION_COLUMNS if any(row.get("options") for row in routes) else ())]
    return Answer(routes, Table(routes, columns), warnings=problems[:PROBLEMS_SHOWN], hint=hint)
