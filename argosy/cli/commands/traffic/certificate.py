"""Commands about the certificates of the ingress."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

import click

from actors.operator.verbs.traffic import certificate as certificate_verbs
from argosy_core.rules.wording import first_of
lazy from argosy.drivers.ingress.certificate_files import Contents, no_passphrase
lazy from argosy.drivers.ingress.chain import assemble
lazy from kernel.util.text import TextError, decode

from ...output.show import Answer, Columns, Table, age, cell, day, stamp
from ...session import USAGE, ClientSession, die
from ...usage.help import Group
from ..options import answers, lists, pass_session

#: The largest file of certificates and keys.
FILE_BYTES_MAX = 256 * 1024
#: Seconds that a command may take if it waits for the leader, or for the keys of the secrets.
WAIT_S = 30.0

_COLUMNS: Columns = [
    ("NAME", "name"),
    ("SOURCE", "source"),
    ("STATE", "state"),
    ("ENDS", lambda row: day(row["not_after"] or 0)),
    ("LEFT", lambda row: age(row["remaining_s"])),
    ("RENEWAL", lambda row: day(row["renew_at"] or 0)),
    ("ROUTES", lambda row: _some(row["serves"])),
]


@click.group(cls=Group)
def certificate() -> None:
    """Manage TLS certificates for the ingress.

    Routes get certificates automatically, from the cluster's CA or through ACME, unless you add your own.
    """


@certificate.command("list")
@lists
@pass_session
def certificate_list(session: ClientSession) -> Answer:
    """List certificates, their expiry dates, and any problems."""
    rows = session.call(certificate_verbs.LIST(), max(session.timeout, WAIT_S))
    return Answer(rows, Table(rows, _COLUMNS), *(_problem(row) for row in rows if row["problem"]))


def _some(hosts: list[str]) -> str:
    return first_of(hosts, 3, ",")


def _problem(row: Mapping[str, Any]) -> str:
    wait = (row["next_attempt_at"] or 0) - time.time()
    return cell(f"{row['name']}: {row['problem']}" + (f"; next attempt in {age(wait)}" if wait >= 1 else ""))


@certificate.command("add")
@click.argument("files", nargs=-1, required=True, metavar="FILE...")
@click.option(
    "--name",
    default="",
    help="The certificate's name; default: its first host name. It replaces a certificate of that name.",
)
@click.option(
    "--passphrase-file", metavar="FILE", help="A file with the passphrase of an encrypted key; - is standard input."
)
@answers
@pass_session
def certificate_add(session: ClientSession, files: tuple[str, ...], name: str, passphrase_file: str | None) -> Answer:
    """Add a certificate of your own.

    The files hold the certificate, its chain and its key, in any order, as PEM, DER or PKCS #12; - is standard input.
    The certificate is used for every route whose host name it covers.
    """
    contents = Contents()
    try:
        for file in files:
            contents.add("standard input" if file == "-" else file, _read(file), partial(_passphrase, passphrase_file))
        issued = assemble(contents, time.time())
    except ValueError as error:
        die(str(error), USAGE)
    command = certificate_verbs.ADD(pem=issued.pem, name=name or issued.record.name, force=bool(name))
    added = session.call(command, max(session.timeout, WAIT_S))
    use = f"serves {_some(added['serves'])}" if added["serves"] else "no route uses it yet"
    done = f"{added['certificate']}: {'replaced' if added['replaced'] else 'added'}"
    text = f"{done}, for {_some(added['hosts'])} until {day(added['not_after'])}; {use}"
    return Answer(added, text, warnings=[cell(f"warning: {warning}") for warning in issued.warnings])


def _read(file: str) -> bytes:
    try:
        if file == "-":
            data = sys.stdin.buffer.read(FILE_BYTES_MAX + 1)
        else:
            with Path(file).open("rb") as stream:
                data = stream.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(f"{file}: {error.strerror}") from None
    if len(data) > FILE_BYTES_MAX:
        raise ValueError(f"{file} is larger than the limit of {FILE_BYTES_MAX} bytes; check that it is the right file")
    return data


def _passphrase(file: str | None, encrypted: str) -> bytes:
    """The first line of a file, or what is typed at a prompt."""
    if file is not None:
        try:
            return decode(_read(file)).partition("\n")[0].encode()
        except TextError as error:
            raise ValueError(f"--passphrase-file {file}: {error}") from None
    if not sys.stdin.isatty():
        return no_passphrase(encrypted)
    return str(click.prompt(f"Passphrase of {encrypted}", hide_input=True, err=True)).encode()


@certificate.command("remove")
@click.argument("name")
@answers
@pass_session
def certificate_remove(session: ClientSession, name: str) -> Answer:
    """Remove a certificate and its key.

    NAME can be prefixed with the certificate's source, as in acme/shop.example.com. Routes that used the certificate
    get another one.
    """
    removed = session.call(certificate_verbs.REMOVE(name=name))
    rest = f"; another certificate will serve {_some(removed['served'])}" if removed["served"] else ""
    return Answer(removed, f"{removed['certificate']}: removed{rest}")


@certificate.command("renew")
@click.argument("name")
@answers
@pass_session
def certificate_renew(session: ClientSession, name: str) -> Answer:
    """Renew a certificate now, or retry a failed order.

    The current certificate stays in use until the new one arrives. The ACME server's rate limits are still observed.
    """
    renewal = session.call(certificate_verbs.RENEW(name=name))
    is_limited = renewal["not_before"] > time.time() + 5
    when = f"at {stamp(renewal['not_before'])}, because of rate limits" if is_limited else "now"
    return Answer(renewal, f"{renewal['certificate']}: is requested {when}", hint="argosy certificate list --watch")


@certificate.command("authority")
@click.option("--replace", is_flag=True, help="Create a new CA; clients must then trust the new one.")
@answers
@pass_session
def certificate_authority(session: ClientSession, replace: bool) -> Answer:
    """Print the CA certificate that signs internal certificates.

    Clients of routes with tls=internal must trust it, for example with curl --cacert.
    """
    authority = session.call(certificate_verbs.AUTHORITY(replace=replace), max(session.timeout, WAIT_S))
    return Answer(authority, authority["certificate"].rstrip("\n"))
