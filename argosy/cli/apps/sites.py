"""Describes an application's sites, with what this computer's DNS says about their names."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

import msgspec

from actors.operator.verb import Query
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import AppStatus, Site
from argosy_core.rules.troubles.report import some
from kernel.util.host_port import host_of, is_loopback
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output import show
from ..session import ClientSession
lazy from . import visitors

#: The most lines about the sites after a release that changes no route.
_BRIEF_LINES_MAX = 4
#: Seconds for all lookups together, and for the question about the sites after a deployment.
LOOKUP_S = 2.0
ANSWER_S = 10.0


def query(name: str) -> Query[AppStatus]:
    """Return the query of :func:`of_application`."""
    return app_verbs.STATUS.query(name, sites=True)


def of_application(session: ClientSession, name: str) -> list[Site]:
    """The checked sites; none if the cluster does not tell, which must not fail a deployment that has succeeded."""
    try:
        return checked(session, session.try_fetch(query(name), ANSWER_S).sites)
    except RemoteError, ClientTimeout, UnreachableError:
        return []


def checked(session: ClientSession, answer: object) -> list[Site]:
    """The sites in a host's answer, each with its problem in the DNS."""
    sites = msgspec.convert(answer, list[Site])
    compared = [site for site in sites if "*" not in site.host and not all(map(is_loopback, site.addresses))]
    if not compared:
        return sites
    public = {host_of(own): host_of(outer) for own, outer in session.reached_at().items()}
    ingresses = {name for site in compared for own in site.addresses for name in (own, public.get(own, own))}
    found = look_up({*ingresses, *(site.host for site in compared)})
    for site in compared:
        site.dns = _problem(site, found, ingresses, {public.get(own, own) for own in site.addresses})
    return sites


def note_visitors(session: ClientSession, sites: Sequence[Site]) -> None:
    """Add to each site whether its visitors would follow a failover."""
    notes = visitors.notes(session, look_up, {site.host for site in sites}) if sites else {}
    for site in sites:
        site.visitors = notes.get(site.host, "")


def _problem(site: Site, found: Mapping[str, set[str]], ingresses: Collection[str], shown: Collection[str]) -> str:
    if (host := site.host) not in found:
        return "the DNS has not answered, so its name is not checked"
    if not found[host]:
        return f"its name is not in the DNS; point it at {some(shown)}"
    if any(name not in found for name in ingresses):
        return ""
    known = {address for name in ingresses for address in found[name]}
    if (stray := found[host] - known) == found[host]:
        return f"its name points at {some(stray)}; unless that leads to the ingress, point it at {some(shown)}"
    # The cluster knows one address per machine, so an AAAA record may be right; a wrong one fails ACME validation.
    if site.certificate not in ("pending", "failing"):
        families = {":" in address for address in known}
        stray = {address for address in stray if (":" in address) in families}
    return f"its name also points at {some(stray)}; remove that record unless it leads to the ingress" if stray else ""


def look_up(names: Collection[str]) -> dict[str, set[str]]:
    """The addresses of names; a name that does not exist has none, and one without an answer is left out."""
    found: dict[str, set[str]] = {}

    def resolve(name: str) -> None:
        with suppress(OSError, UnicodeError):
            try:
                found[name] = {str(entry[4][0]) for entry in socket.getaddrinfo(name, None)}
            except socket.gaierror as error:
                if error.errno != socket.EAI_AGAIN:
                    found[name] = set()

    # daemons, because a lookup cannot be canceled and must not delay the end of the command
    threads = [threading.Thread(target=resolve, args=(name,), daemon=True) for name in names]
    deadline = time.monotonic() + LOOKUP_S
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(0.0, deadline - time.monotonic()))
    return dict(found)


def lines(sites: Sequence[Site]) -> list[str]:
    """Each URL on a line of its own, and below it what a visitor would run into."""
    return [
        show.cell(text) if text == site.url else f"  {show.cell(text)}"
        for site in sites
        for text in (site.url, site.dns, site.detail, site.visitors)
        if text
    ]


def grouped_lines(sites: Sequence[Site]) -> list[str]:
    """Return the same lines, but only once for the sites that have the same notes."""
    groups: dict[tuple[str, ...], list[Site]] = {}
    for site in sorted(sites, key=lambda site: bool(site.dns or site.detail or site.visitors), reverse=True):
        groups.setdefault((site.dns, site.detail, site.visitors), []).append(site)
    found = []
    for *others, last in groups.values():
        found += [*(show.cell(site.url) for site in others), *lines([last])]
    return found


def brief_lines(name: str, sites: Sequence[Site]) -> list[str]:
    """Return the same lines if they are few, and otherwise one site and a count.  Sites with problems come first."""
    if len(lines(sites)) <= _BRIEF_LINES_MAX:
        return lines(sites)
    first, *others = sorted(sites, key=lambda site: (not site.dns, not site.detail))
    troubled = sum(bool(site.dns or site.detail) for site in others)
    problems = f", {troubled} with a problem" if troubled else ""
    return [*lines([first]), f"and {len(others)} more{problems}; 'argosy app status {name}' shows all sites"]
