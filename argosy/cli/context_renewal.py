"""Keeps a context file up to date after a command: renews its certificate, and lists the current voters."""

from __future__ import annotations

import os
import re
import ssl
import sys
import time
from collections.abc import Collection
from dataclasses import replace
from typing import Any

from actors.operator.verbs import cluster as cluster_verbs
from argosy_core.rules.cluster.standby import servers
from transport import tls
from transport.client import Client, ClientTimeout, UnreachableError
from transport.context import Context
from transport.errors import RemoteError
lazy from actors.operator.verbs import identity as identity_verbs
lazy from transport import ca

lazy from .context_expiry import warning

#: Seconds between checks of a certificate; the context file's modification time records the last one.
CHECK_S = 86_400.0
#: Seconds to wait for a signature, and for the list of voters.
SIGN_S = 5.0
VOTERS_S = 1.0
#: A failed renewal is reported if the certificate expires within this many days.
WARN_DAYS = 60
_DAY_S = 86_400.0
#: The two times of a certificate in DER, with the day of the second.  From 2050 on they have another form.
_VALIDITY = re.compile(rb"\x17\x0d\d{12}Z\x17\x0d(\d{6})\d{6}Z")


def refresh(client: Client, context: Context) -> None:
    """Update a context file from the cluster; a failure does not fail the command."""
    before = context
    context = _renew(client, context)
    try:
        status = client.ask(cluster_verbs.RAFT_STATUS(), VOTERS_S + client.distance_s)
    except RemoteError, ClientTimeout, UnreachableError:
        return
    if (ends := status.get("access_ends")) and ends - time.time() < WARN_DAYS * _DAY_S:
        if text := warning(before, ends):
            print(f"argosy: {text}", file=sys.stderr)
    endpoints = _voters(status, context.endpoints, context.reached_at, context.ssh, client.endpoint)
    if endpoints != context.endpoints:
        try:
            replace(context, endpoints=endpoints).save()
        except OSError:
            pass  # a copy that cannot be written works as long as one of its endpoints does


def _voters(
    status: dict[str, Any],
    known: tuple[str, ...],
    reached_at: dict[str, str],
    has_tunnel: Collection[str],
    answered: str,
) -> tuple[str, ...]:
    """The addresses of all voters, and of the standbys of an only voter, those that were known first.

    If none of the known ones belongs to a voter, the cluster is reached through a proxy or another network.  They
    stay then, and only the voters in ``reached_at`` or with a tunnel come and go.

    A voter may have ``answered`` at an address that the cluster does not list yet, because it has just moved. The
    file then keeps an endpoint that works.
    """
    members = servers(status["voters"], status.get("learners", ()))
    voters = [status["info"][voter][1] for voter in members if voter in status["info"]]
    if not status["leader"]:
        return known
    if any(voter in known and voter not in reached_at for voter in voters):
        usable = {reached_at.get(voter, voter) for voter in voters}
    else:
        reached_at = {address: address for address in has_tunnel} | reached_at
        usable = {reached_at[voter] for voter in voters if voter in reached_at} | {*known} - {*reached_at.values()}
    if status["id"] in members and answered not in usable:
        usable.update([answered] if answered in known else known)
    return tuple(dict.fromkeys([*(address for address in known if address in usable), *sorted(usable)])) or known


def _renew(client: Client, context: Context) -> Context:
    """Renew the certificate after a third of its lifetime."""
    identity = context.identity
    if identity is None or not context.path.exists():
        return context
    # A file that a CI job writes anew for each run always looks as if it had just been checked.
    looks_checked = abs(time.time() - context.path.stat().st_mtime) < CHECK_S
    if looks_checked and not _ends_soon(identity.certificate):
        return context
    now = ca.utc_now()
    known = ca.validity(identity.certificate)
    try:
        if not known.is_due(now):
            os.utime(context.path)
            return context
        request, _ = ca.make_request(identity.key)
        question = identity_verbs.RENEW(certificate=identity.certificate, request=request)
        answer = client.ask(question, SIGN_S)
        authorities = ca.merge(identity.authority, answer["authorities"], now)
        renewed = replace(context, identity=tls.Identity(authorities, answer["certificate"], identity.key))
        renewed.save()
        if looks_checked:
            copies = f"copies of the file expire on {known.end:%Y-%m-%d}, so replace them"
            print(f"argosy: warning: the certificate in {context.path} was renewed; {copies}", file=sys.stderr)
        return renewed
    except (OSError, RemoteError, ClientTimeout, UnreachableError, tls.IdentityError) as error:
        days = (known.end - now).days
        if days < WARN_DAYS:
            print(
                f"argosy: the certificate in {context.path} ends in {days} days, and could not be renewed: {error}",
                file=sys.stderr,
            )
        return context


def _ends_soon(certificate: bytes) -> bool:
    """Return whether a certificate is close to its end.  Every command asks, so this does without ``cryptography``."""
    try:
        found = _VALIDITY.search(ssl.PEM_cert_to_DER_cert(certificate.decode()))
    except ValueError:
        return False
    soon = time.strftime("%y%m%d", time.gmtime(time.time() + WARN_DAYS * _DAY_S))
    return found is not None and found[1].decode() < soon
