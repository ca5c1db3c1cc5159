"""The lines of HAProxy's configuration for the route of a preview, whose instances run a branch's code."""

from __future__ import annotations

from collections.abc import Iterator

from ...unitfile.ingress.routes import host_of
from ..proxy import short_digest

#: Stands for the password in a request that passes its backend again.  The ingress removes it from visitors' requests.
_ADMITTED = "x-forwarded-admitted"
_STOPPED = (
    r"409 Conflict: this preview redirects to another site, which may be production:\n\n%[var(txn.elsewhere)]\n\n"
    r"To keep visitors here, give the application its address with ARGOSY_PREVIEW_URL in the Compose file.\n"
)


def hiding_password(route: str, login: Iterator[str]) -> Iterator[str]:
    """Surround the rules that check a password, so that no instance gets it."""
    mark = short_digest(route.encode())
    yield f"http-request set-var(txn.is_user) bool(1) if {{ req.fhdr({_ADMITTED}) -m str {mark} }}"
    yield from login
    yield "http-request del-header authorization"
    yield f"http-request set-header {_ADMITTED} {mark}"


def response_rules(route: str) -> Iterator[str]:
    """Forbid indexing, and show a redirect to any other host instead of letting the browser follow it.

    Production may have names that the cluster does not know, and an outside login would return to it too.
    """
    host = host_of(route).replace(".", "[.]")
    yield "http-after-response set-header x-robots-tag noindex,nofollow"
    yield "acl is_redirect status 301 302 303 307 308"
    yield r"acl names_site res.fhdr(location) -i -m reg '^([a-z][a-z0-9+.-]*:|[/\x5c]{2})'"
    yield f"acl names_preview res.fhdr(location) -i -m reg '^(https?:)?//{host}(:[0-9]+)?([/?#]|$)'"
    answer = f'status 409 content-type text/plain lf-string "{_STOPPED}" hdr cache-control no-store'
    yield "http-response set-var(txn.elsewhere) res.fhdr(location) if is_redirect names_site !names_preview"
    yield f"http-response return {answer} if {{ var(txn.elsewhere) -m found }}"
