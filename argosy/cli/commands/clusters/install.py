"""The command that installs hosts over ssh, and lets them join."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import click

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs.cluster_status import MemberRow
from actors.operator.verbs.traffic import ingress as ingress_verbs
from argosy_core.rules.cluster.sites import is_vague, site_of
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.cluster.user_data import Invitation
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.ingress.settings import check_settings
from argosy_core.rules.troubles.report import some

from ...apps.own_project import can_ask
from ...doctor import entrances
from ...output import show
from ...output.show import Answer, Table
from ...provision import addition, deb, security_updates, ssh_install
from ...provision.join_tokens import FILE, labels_of, metadata_option, role_option, tunnel_of, wireguard_option
from ...session import FAILED, USAGE, ClientSession, die, warn
from ..options import answers, pass_session
from ..traffic.acme_options import acme_options, read_authority, terms_of

TOKEN_S = addition.TOKEN_S


@click.command("add")
@click.argument("destinations", metavar="[USER@]HOST...", nargs=-1, required=True)
@role_option
@metadata_option
@click.option(
    "--package",
    type=FILE,
    help="The Argosy Debian package to install; by default, one is built from this installation.",
)
@click.option(
    "--bootstrap", is_flag=True, help="Create a cluster on the first machine, and save its context file here."
)
@click.option("--docker", is_flag=True, help="Install the distribution's Docker on machines that have none.")
@click.option("--ingress", is_flag=True, help="Then run 'argosy ingress enable', which opens ports 80 and 443.")
@acme_options
@click.option("--storage", is_flag=True, help="Install the distribution's Ceph, for replicated storage.")
@click.option("--public", is_flag=True, help="Advertise the address that SSH connects to, even behind 1:1 NAT.")
@click.option(
    "--private-interface",
    metavar="NAME|CIDR",
    default="",
    help="Carry cluster traffic on this interface, or on each machine's address in this subnet.",
)
@wireguard_option
@answers
@pass_session
def machine_add(
    session: ClientSession,
    destinations: tuple[str, ...],
    role: str,
    metadata: tuple[str, ...],
    package: Path | None,
    bootstrap: bool,
    docker: bool,
    ingress: bool,
    wireguard: Path | None,
    storage: bool = False,
    public: bool = False,
    acme: str | None = None,
    acme_email: str | None = None,
    acme_authority: Path | None = None,
    private_interface: str = "",
) -> Answer:
    """Install Argosy on Debian or Ubuntu machines, and join them to the cluster.

    The command connects over SSH, with your configuration and keys. It checks all machines before it changes any, and
    is safe to interrupt and run again. --acme implies --ingress. In a terminal, --bootstrap ends by asking
    whether the machines may install security updates.
    """
    if wireguard is not None and len(destinations) > 1:
        die("--wireguard: each machine needs its own configuration; add one at a time", USAGE)
    if wireguard is not None and public:
        die("--public and --wireguard exclude each other", USAGE)
    if private_interface and (public or wireguard is not None):
        die("--private-interface excludes --public and --wireguard", USAGE)
    authority = read_authority(acme_authority)
    ingress = ingress or bool(acme)
    if not acme and (acme is not None or acme_email or authority):
        die("--acme needs a URL or letsencrypt here, and --acme-email and --acme-authority need --acme", USAGE)
    try:
        check_settings(IngressConfig(acme=acme or "", acme_email=acme_email or "", acme_authority=authority or ""))
    except ValueError as error:
        die(str(error), USAGE)
    if acme:
        warn(terms_of(acme))
    settings = Invitation((), "", role, labels_of(metadata), wireguard=tunnel_of(wireguard))
    wanted = addition.Wanted(
        settings=settings,
        package=package,
        bootstrap=bootstrap,
        docker=docker,
        ingress=ingress,
        storage=storage,
        public=public,
        private_interface=private_interface,
    )
    try:
        names = addition.add_machines(session, destinations, wanted)
    except (ssh_install.AddError, deb.PackageError) as error:
        die(str(error), FAILED)
    machines = session.fetch_reply(machine_verbs.LIST.query())
    rows = [row for row in machines.value if row.name in names]
    data = [plain for row, plain in zip(machines.value, machines.plain, strict=True) if row.name in names]
    enable = ingress_verbs.ENABLE.query(
        within=session.timeout, acme=acme, acme_email=acme_email, acme_authority=authority
    )
    proxies = session.fetch(enable, session.timeout + 5) if ingress else []
    problems = [f"the ingress does not start on {row.machine}: {row.problem}" for row in proxies if row.problem]
    table = Table.of(rows, show.MACHINE_TABLE)
    hint = "'argosy storage enable' makes machines keep copies; 'argosy storage status' lists them" if storage else ""
    if len(machines.value) > 1 and (note := _about_standby(session.fetch(cluster_verbs.STATUS.query()).members, names)):
        click.echo(note, err=True)
    warnings = problems + (entrances.warnings(session) if ingress else [])
    if len(machines.value) > 1:
        warnings += _label_requests(machines.value)
    if bootstrap and can_ask() and not click.get_current_context().params["as_json"]:
        security_updates.offer(session)
    return Answer(data, table, warnings=warnings[: show.PROBLEMS_SHOWN], hint=hint, status=FAILED if problems else 0)


def _about_standby(members: Sequence[MemberRow], added: Sequence[str]) -> str:
    """Say what the second server of a cluster is, if it is among the added machines."""
    voters = [member.name for member in members if member.role != "learner"]
    standbys = heirs(voters, [member.name for member in members if member.role == "learner"])
    if len(standbys) != 1 or standbys[0] not in added:
        return ""
    return (
        f"{standbys[0]} is a standby: it runs services, but has no vote. It keeps the images, and copies of the "
        f"volumes that are backed up. If {voters[0]} is lost, take over with 'argosy cluster takeover'; "
        "see docs/guides/two-servers.md"
    )


def _label_requests(machines: Sequence[machine_verbs.MachineRow]) -> list[str]:
    """Ask for ``site`` labels if the provider does not tell its machines where they are."""
    vague = [machine for machine in machines if is_vague(machine.metadata)]
    if not vague:
        return []
    return [
        f"{some(machine.name for machine in vague)}: the provider does not say which data centre a machine is in, so "
        f"all count as site {some({site_of(machine.metadata) for machine in vague})}; label each with its location "
        f"before you enable the storage: argosy machine metadata {vague[0].name} site=LOCATION"
    ]
