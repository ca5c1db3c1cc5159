"""The ingress's commands about DNS records, the test of the floating address, and restored clusters."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from dataclasses import asdict
from typing import BinaryIO

import click
import msgspec
from msgspec.structs import replace

from actors.operator.verbs.traffic import steering as steering_verbs
from actors.operator.verbs.traffic.steering import DnsArguments, DnsChange
from argosy.control.seen import Seen, picked
from argosy_core.rules.steering import dns
from argosy_core.rules.steering.ports import DNS_S
from argosy_core.rules.troubles.report import some

from ...confirmation import agrees, confirm
from ...output.show import Answer, Columns, Table
from ...session import FAILED, USAGE, ClientSession, die, warn
from ...usage.durations import Duration
from ...usage.help import Group
from ..options import answers, pass_session
lazy from ...tour import Visitor, tour

#: A line with what looks like a comment after its value, unless all of that is in quotes.
_COMMENT_IN_VALUE = re.compile(r"""(?!#|[^=]*=\s*("[^"]*"|'[^']*')$).*\s#""")
#: The most bytes of a file with credentials.
_CREDENTIALS_BYTES_MAX = 16_384
_TOUR_COLUMNS: Columns = [
    ("MACHINE", "machine"),
    ("MOVE", lambda row: "-" if row["move_s"] is None else f"{row['move_s']:.1f} s"),
    ("A VISITOR WAITED", lambda row: row["problem"] or f"{row['waited_s']:.1f} s"),
]
_yes_option = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")


def read_credentials(file: BinaryIO) -> str:
    """The text of a file with credentials, without the space around it."""
    data = file.read(_CREDENTIALS_BYTES_MAX + 1)
    try:
        text = data.decode("utf-16" if data.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8-sig")
    except UnicodeDecodeError:
        text = ""
    if not text.strip() or len(data) > _CREDENTIALS_BYTES_MAX:
        die(f"{file.name}: expected a text file of at most {_CREDENTIALS_BYTES_MAX} bytes with the credentials", USAGE)
    for number, line in enumerate(text.splitlines(), 1):
        if _COMMENT_IN_VALUE.match(line.strip()):
            warn(f"{file.name}: line {number} has a # that is a part of the value: a comment needs a line of its own")
    return text.strip()


def _asks(yes: bool) -> bool:
    """Return whether to ask a person, or exit if that is needed and there is none."""
    if not yes and not sys.stdin.isatty():
        die("nothing was changed; add --yes to continue without a terminal", USAGE)
    return not yes


@click.group("dns", cls=Group)
def ingress_dns() -> None:
    """Keep DNS records pointed at the healthy ingress machines.

    This works across providers, but helps only visitors who arrive after the records' TTL. A floating address also
    helps those who are already connected.
    """


@ingress_dns.command("enable")
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@click.option("--zone", "zones", multiple=True, required=True, help="The DNS zone that has the names; repeatable.")
@click.option("--provider", required=True, help="rfc2136, or a provider of Lexicon, such as cloudflare or hetzner.")
@click.option(
    "--credentials",
    type=click.File("rb"),
    metavar="FILE",
    help="The provider's options, as lines such as auth_token=...; - for standard input. Needed the first time.",
)
@click.option(
    "--ttl", default=dns.TTL_S, show_default=True, type=Duration(is_whole=True), help="The TTL of new records."
)
@click.option("--trust-provider", is_flag=True, help="Change records even if the provider may alter others with them.")
@click.option("--dry-run", is_flag=True, help="Only show the change.")
@_yes_option
@answers
@pass_session
def ingress_dns_enable(
    session: ClientSession,
    names: tuple[str, ...],
    zones: tuple[str, ...],
    provider: str,
    credentials: BinaryIO | None,
    ttl: int,
    dry_run: bool,
    yes: bool,
    trust_provider: bool = False,
) -> Answer:
    """Hand the A and AAAA records of these names over to the cluster.

    The command shows the change first. The names replace those of an earlier command, and no other record is changed.
    """
    text = read_credentials(credentials) if credentials is not None else ""
    arguments = DnsArguments(
        names=list(names),
        zones=list(zones),
        provider=provider,
        credentials=text,
        ttl=ttl,
        dry_run=True,
        trust_provider=trust_provider,
    )
    seconds = session.timeout + DNS_S
    answer = session.call(steering_verbs.ENABLE_DNS.of(arguments), seconds)
    change = msgspec.convert(answer, DnsChange)
    lines = list(_describe(change, arguments))
    if dry_run:
        return Answer(answer, *lines)
    for line in lines:
        click.echo(line, err=True)
    if _asks(yes):
        records = [picked(one, "name", "before", "after") for one in change.records]
        seen = Seen.of(steering_verbs.ENABLE_DNS.of(arguments), {"records": records, "released": change.released})
        confirm(session, steering_verbs.ENABLE_DNS.name, seen, "nothing was changed")
    command = steering_verbs.ENABLE_DNS.of(replace(arguments, dry_run=False))
    answer = session.call(command, seconds + 2 * DNS_S + dns.FIRST_UPDATE_S)
    return Answer(answer, "the records follow the healthy ingress machines")


def _describe(change: DnsChange, arguments: DnsArguments) -> Iterator[str]:
    for records in change.records:
        for address in sorted({*records.before, *records.after}):
            mark = "-" if address not in records.after else " " if address in records.before else "+"
            yield f"{mark} {records.name} {'AAAA' if ':' in address else 'A'} {address}"
    if change.left_out:
        remedy = f"'argosy machine metadata MACHINE {dns.METADATA[4]}=ADDRESS' states one"
        yield f"Left out for lack of a known public address: {some(change.left_out)}; {remedy}."
    if change.released:
        yield f"No longer maintained: {some(change.released)}."
    if (longest := max(records.ttl for records in change.records)) > arguments.ttl:
        yield f"The present records have a TTL of up to {longest} s; lower it at the provider if it stays."
    for warning in change.warnings:
        yield f"{warning}."
    yield (
        f"After a failure, this helps only visitors who arrive after the TTL of {arguments.ttl} s. "
        "An open browser tab can wait for minutes."
    )


@ingress_dns.command("disable")
@pass_session
def ingress_dns_disable(session: ClientSession) -> None:
    """Stop maintaining the records, and delete the credentials. The records stay as they are."""
    names = session.call(steering_verbs.DISABLE_DNS())
    click.echo(f"no longer maintained: {', '.join(names)}" if names else "no DNS records were maintained")


@click.command("confirm")
@_yes_option
@pass_session
def ingress_confirm(session: ClientSession, yes: bool) -> None:
    """Confirm that this restored cluster replaces the old one.

    Until then, it uses no provider's token, and sends no heartbeat. Afterwards it takes the floating address and the
    DNS records, even if the old cluster still runs.
    """
    warn("this cluster will take the floating address and the DNS records; switch the old cluster off first")
    if _asks(yes) and not agrees("Continue?"):
        die("nothing was changed", FAILED)
    taken = session.call(steering_verbs.CONFIRM())
    click.echo(f"this cluster now maintains {', '.join(taken)}" if taken else "nothing needed confirmation")


@click.command("test")
@click.argument("url")
@_yes_option
@answers
@pass_session
def ingress_test(session: ClientSession, url: str, yes: bool) -> Answer:
    """Move the floating address to each machine in turn, and measure how long a visitor of URL waits.

    Each move breaks open connections. URL is fetched from this computer, at the floating address. The address returns
    to its present holder at the end, even if this command is killed.
    """
    plan = session.fetch(steering_verbs.PLAN_TOUR.query())
    try:
        visitor = Visitor(url, plan.addresses)
    except ValueError as error:
        die(str(error), USAGE)
    if problem := visitor.fetch():
        die(f"nothing was moved, because {url} does not work at {visitor.address} now: {problem}", FAILED)
    warn(f"the floating address will move to {', '.join(plan.machines)}; each move breaks all open connections")
    if _asks(yes):
        seen = Seen.of(steering_verbs.PLAN_TOUR(), picked(plan, "addresses", "machines"))
        confirm(session, steering_verbs.BEGIN_TOUR.name, seen, "nothing was changed")
    rows = [asdict(stop) for stop in tour(session, visitor)]
    return Answer(rows, Table(rows, _TOUR_COLUMNS), status=FAILED if any(row["problem"] for row in rows) else 0)
